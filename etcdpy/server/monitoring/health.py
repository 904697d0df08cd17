"""`/health`, `/livez` and `/readyz` (etcd 3.4: api/etcdhttp/metrics.go, etcd 3.7: api/etcdhttp/health.go).

For `/health`, a member is healthy if a linearizable read succeeds in time, which needs a leader and a
majority, and if commits have not stalled.
`/livez` says whether the process should be restarted, and `/readyz` whether it can serve clients. They run
several checks, each of which also has its own path, such as `/readyz/linearizable_read`.
"""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import Final
from urllib.parse import parse_qs

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.registry import Collector

from cluster.errors import ClusterError, NoSpace
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.http.app import Route
from etcdpy.server.http.request import Handler, Request
from etcdpy.server.http.responses import Response, http_error, text_response

HEALTH_SECONDS: Final = 1.0
DEAD_DISK_SECONDS: Final = 30.0
"""After so long a stall, a member is not ready, so that an orchestrator doesn't stop one of the remaining majority."""

Check = Callable[[], Awaitable[str]]
"""Returns the reason of a failure, or an empty text."""


class Health(Collector):
    """The handlers, and the numbers of their answers for `/metrics`."""

    def __init__(
        self,
        cluster: ClusterService,
        alarms: Callable[[], list[str]],
        check: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """`alarms` returns the names of the v3 API's active alarms. `check` is a linearizable read, which may wait
        for more. It raises ClusterError."""
        self._check = check or cluster.check_linearizable
        self._alarms = alarms
        self._cluster = cluster
        self._healthy: Counter[bool] = Counter()
        self._checks: Counter[tuple[str, str, str]] = Counter()
        self._results: dict[tuple[str, str], bool] = {}

    @property
    def routes(self) -> Mapping[str, Route]:
        local = {"serializable_read": self._read_locally}
        ready: dict[str, Check] = {
            "data_corruption": self._find_no_corruption,
            **local,
            "linearizable_read": self._read_from_majority,
            "non_learner": self._refuse_learner,
        }
        handlers = {"/health": self._health, **self._pages("livez", local), **self._pages("readyz", ready)}
        return {path: Route(("GET",), handler, any_host=True) for path, handler in handlers.items()}

    def _pages(self, page: str, checks: Mapping[str, Check]) -> dict[str, Handler]:
        single = {f"/{page}/{name}": partial(self._answer, page, {name: check}) for name, check in checks.items()}
        return {f"/{page}": partial(self._answer, page, checks), **single}

    async def is_healthy(self) -> bool:
        """Whether this member can answer a linearizable read. Waits up to `HEALTH_SECONDS` for the majority."""
        return not await self._read_from_majority()

    async def _health(self, request: Request) -> Response:
        """With `serializable=true`, only this member counts, and not the cluster. `exclude` names an alarm that
        does not count, and NOSPACE stands for full disks, too."""
        query = parse_qs(request.query)
        excluded, disk = query.get("exclude", ()), self._cluster.node.disk
        if alarms := [name for name in self._alarms() if name not in excluded]:
            reason = f"ALARM {alarms[0]}"
        elif disk.is_full and "NOSPACE" not in excluded:
            reason = f"DISK FULL:{NoSpace.text}{disk.shortage}"
        elif query.get("serializable", [""])[0] == "true":
            reason = ""
        elif disk.damage:  # not for liveness probes: a restart would lose the copy in memory
            reason = "DAMAGED FILE:see the member's log"
        elif disk.lacks_space and "NOSPACE" not in excluded:
            members = ",".join(f"{member:x}" for member in sorted(disk.full_peers))
            reason = f"DISK FULL:{NoSpace.text} of the members {members}"
        elif not self._cluster.node.status.lead:
            reason = "RAFT NO LEADER"
        else:
            failure = await self._read_from_majority()
            reason = failure and f"RANGE ERROR:{failure}"
        self._healthy[not reason] += 1
        body = json.dumps({"health": "false" if reason else "true", "reason": reason}, separators=(",", ":"))
        return http_error(503, body) if reason else text_response(body)

    async def _answer(self, page: str, checks: Mapping[str, Check], request: Request) -> Response:
        query = parse_qs(request.query, keep_blank_values=True)
        reasons = {name: await check() for name, check in checks.items() if name not in query.get("exclude", ())}
        for name, reason in reasons.items():
            self._results[page, name] = not reason
            self._checks[page, name, "error" if reason else "success"] += 1
        lines = "".join(f"[-]{name} failed: {why}\n" if why else f"[+]{name} ok\n" for name, why in reasons.items())
        if any(reasons.values()):
            return http_error(503, lines)
        return http_error(200, f"{lines if 'verbose' in query else ''}ok")

    # Checks

    async def _read_locally(self) -> str:
        """A member that answers can read its keys, because they are in its memory."""
        return ""

    async def _read_from_majority(self) -> str:
        if not self._cluster.node.status.lead:
            return "etcdserver: no leader"
        if self._cluster.node.lag.are_commits_stalled:  # reads need no disk, so they would hide it
            return "commits have stalled: a majority of the members has not saved the latest writes"
        if self._cluster.node.lag.pending_seconds > DEAD_DISK_SECONDS:
            return "disk stalled: a write to the log has not finished"
        try:
            async with asyncio.timeout(HEALTH_SECONDS):
                await self._check()
        except TimeoutError:
            return f"no answer from a majority of the members within {HEALTH_SECONDS:g} s"
        except ClusterError as error:
            return error.text
        return ""

    async def _find_no_corruption(self) -> str:
        """The leader raises this alarm when the members' data differs, and a client can raise it, too."""
        return "alarm activated: CORRUPT" if "CORRUPT" in self._alarms() else ""

    async def _refuse_learner(self) -> str:
        own = self._cluster.node.membership.get(self._cluster.node.status.member_id)
        return "not supported for learner" if own is not None and own.is_learner else ""

    # Metrics

    def collect(self) -> Iterable[CounterMetricFamily | GaugeMetricFamily]:
        yield CounterMetricFamily("etcd_server_health_success", "Successful health checks.", self._healthy[True])
        yield CounterMetricFamily("etcd_server_health_failures", "Failed health checks.", self._healthy[False])
        latest = GaugeMetricFamily("etcd_server_healthcheck", "The latest result of a check.", labels=["type", "name"])
        for (page, name), is_ok in self._results.items():
            latest.add_metric([page, name], int(is_ok))
        yield latest
        checks = CounterMetricFamily(
            "etcd_server_healthchecks", "Checks of /livez and /readyz.", labels=["type", "name", "status"]
        )
        for labels, count in self._checks.items():
            checks.add_metric(labels, count)
        yield checks
