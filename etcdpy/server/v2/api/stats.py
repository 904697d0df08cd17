"""`/v2/stats/self`, `/leader` and `/store` (etcd 3.4: etcdserver/api/v2stats)."""

from __future__ import annotations

from collections.abc import Callable

from cluster.transport.stats import AppendTraffic, FollowerStats, TransportStats
from etcdpy.base.golang.json_values import Json
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.http.request import Request
from etcdpy.server.http.responses import Response, json_response, message_response
from etcdpy.server.v2.api.render import expiration
from etcdpy.server.v2.store.store import Store

_UNITS = ((3_600_000_000_000, "h"), (60_000_000_000, "m"))


class Stats:
    """`name` is that of this member. `peers` counts the messages between this member and the others."""

    def __init__(
        self,
        cluster: ClusterService,
        store: Store,
        name: str,
        peers: TransportStats,
        monotonic: Callable[[], float],
        wall_ns: Callable[[], int],
    ) -> None:
        """`monotonic` is the clock of `peers`, in seconds. The present time counts as the member's start."""
        self._cluster = cluster
        self._store = store
        self._name = name
        self._peers = peers
        self._monotonic = monotonic
        self._wall_ns = wall_ns
        self._started_ns = wall_ns()

    async def of_self(self, request: Request) -> Response:
        node, peers, now_ns = self._cluster.node, self._peers, self._wall_ns()
        status = node.status
        uptime_ns = max(0, now_ns - self._started_ns)
        if node.leader_changes:
            uptime_ns = max(0, int((self._monotonic() - node.lead_elected_at) * 1e9))
        return json_response(
            {
                "name": self._name,
                "id": f"{status.member_id:x}",
                "state": "StateLeader" if self._cluster.is_leader else "StateFollower",
                "startTime": expiration(self._started_ns),
                "leaderInfo": {
                    "leader": f"{status.lead:x}" if status.lead else "",
                    "uptime": go_duration(uptime_ns),
                    # In cluster time, so that the registry's readers can compare it with the expiry of keys.
                    "startTime": expiration(node.now_ns() - uptime_ns),
                },
                "recvAppendRequestCnt": peers.received.count,
                **self._rates("recv", peers.received),
                "sendAppendRequestCnt": peers.sent.count,
                **self._rates("send", peers.sent),
            }
        )

    async def of_leader(self, request: Request) -> Response:
        if not self._cluster.is_leader:
            return message_response(403, "not current leader")
        followers = {f"{member_id:x}": _follower(stats) for member_id, stats in self._peers.followers.items()}
        leader = f"{self._cluster.node.status.member_id:x}"
        return json_response({"leader": leader, "followers": dict(sorted(followers.items()))})

    async def of_store(self, request: Request) -> Response:
        return json_response(dict(self._store.statistics()))

    def _rates(self, prefix: str, traffic: AppendTraffic) -> dict[str, Json]:
        """Messages and bytes per second. etcd leaves out a rate of 0."""
        names = (f"{prefix}PkgRate", f"{prefix}BandwidthRate")
        return {name: rate for name, rate in zip(names, traffic.rates(self._monotonic()), strict=True) if rate}


def _follower(stats: FollowerStats) -> Json:
    latency = stats.latency
    return {
        "latency": {
            "current": latency.current,
            "average": latency.average,
            "standardDeviation": latency.standard_deviation,
            "minimum": latency.minimum,
            "maximum": latency.maximum,
        },
        "counts": {"fail": stats.fail, "success": stats.success},
    }


def go_duration(ns: int) -> str:
    """Formats a duration as Go does, such as `9m58.351977939s`. Durations under a second are fractions of a second."""
    text = ""
    for unit, letter in _UNITS:
        if ns >= unit or text:
            text += f"{ns // unit}{letter}"
            ns %= unit
    seconds, fraction = divmod(ns, 1_000_000_000)
    return text + (f"{seconds}.{fraction:09d}".rstrip("0").rstrip(".") if fraction else str(seconds)) + "s"
