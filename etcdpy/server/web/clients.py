"""The clients of all members. Their names travel only in calls between members, because anybody may use GET on a peer
port."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from cluster.calls import Respond
from cluster.errors import ClusterError
from cluster.members.membership import Member
from etcdpy.server.cluster_service import ClusterService, awaited
from etcdpy.server.monitoring.clients import RecentClients
from etcdpy.server.web.access import Viewer

TOPIC: Final = "clients"
RESPONSE_SECONDS: Final = 3.0


class ClusterClients:
    def __init__(self, cluster: ClusterService, own: RecentClients) -> None:
        self._cluster = cluster
        self._own = own
        cluster.node.calls.serve(TOPIC, self._serve)

    async def view(self, viewer: Viewer, query: Mapping[str, str]) -> object:
        """`missing` has the reason for each member whose clients are unknown."""
        members = self._cluster.members
        results = await asyncio.gather(*(self._clients_of(member, viewer) for member in members))
        rows, missing = [], {}
        for member, result in zip(members, results, strict=True):
            name = member.name or f"{member.id:x}"
            if isinstance(result, str):
                missing[name] = result
            else:
                rows += [{"member": name, **row} for row in result]
        return {"rows": sorted(rows, key=lambda row: -row["cpu_seconds"]), "missing": missing}

    async def _clients_of(self, member: Member, viewer: Viewer) -> list[dict[str, Any]] | str:
        node = self._cluster.node
        if member.id == node.status.member_id:
            return await viewer.work.finish(self._own.rows())
        if member.id not in node.reachable():
            return "it is not connected"
        if not viewer.is_current:  # the other member may know newer users
            return "without a quorum, ask it directly"
        if not node.can_call:
            return "the cluster is not upgraded yet"
        try:
            async with asyncio.timeout(RESPONSE_SECONDS):
                rows = await awaited(partial(node.calls.call, member.id, TOPIC, None))
        except (TimeoutError, ClusterError):
            return "it has not responded"
        return rows if isinstance(rows, list) else "it has an older version"

    def _serve(self, request: Any, respond: Respond) -> None:
        self._own.work.start(self._own.rows(), lambda rows: None if isinstance(rows, Exception) else respond(rows))
