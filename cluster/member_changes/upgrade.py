"""Raises the cluster's version when all members run a newer program, and logs which members hold it down.

A member that is not connected holds the version down, because it may come back with an older program. There is one
exception: if this program has founded the cluster, it doesn't wait for members that have never started.
"""

from __future__ import annotations

from collections.abc import Callable

from cluster.errors import ClusterError
from cluster.members.cluster_version import FIRST, ClusterVersion, Version
from cluster.node import ClusterNode
from cluster.process.logs import get_logger

log = get_logger(__name__)

QUIET_TICKS = 5
"""Members need a moment to connect. One that holds the version down for longer is logged."""


class Upgrade:
    """Call `check` at each tick, and `propose` when this member becomes the leader."""

    def __init__(
        self, node: ClusterNode, version: ClusterVersion, is_founder: Callable[[], bool] = lambda: False
    ) -> None:
        """`is_founder` tells whether this program has founded the cluster, and knows which members have started."""
        self._node = node
        self._version = version
        self._is_founder = is_founder
        self._under_way = False
        self._held_ticks: dict[tuple[int, str | None], int] = {}

    def check(self) -> None:
        if not self._version.is_newest and self._node.status.lead:
            self.propose()
            self._log_holders()

    def propose(self) -> None:
        """If this member leads and knows the versions of all others, proposes the lowest one."""
        if self._version.is_newest or self._under_way or not self._node.is_leader:
            return
        oldest = min(map(_parsed, self._programs().values()))
        if oldest > self._version.current:
            self._under_way = True
            self._node.raise_version(oldest, self._done)

    def _done(self, result: ClusterError | None) -> None:
        self._under_way = False

    def _programs(self) -> dict[int, str | None]:
        """The version of each member that counts. None for one that is not connected."""
        programs = self._node.member_versions()
        if self._version.current == FIRST and self._is_founder():
            for member in self._node.membership.members:
                if programs[member.id] is None and not member.has_started:
                    del programs[member.id]
        return programs

    def _log_holders(self) -> None:
        holders = [item for item in self._programs().items() if _parsed(item[1]) < self._version.own]
        self._held_ticks = {holder: self._held_ticks.get(holder, 0) + 1 for holder in holders}
        for (member_id, program), ticks in self._held_ticks.items():
            member = self._node.membership.get(member_id)
            if ticks == QUIET_TICKS and member is not None:
                fields = {
                    "member": f"{member_id:x}",
                    "name": member.name,
                    "member_version": program or "unknown, not connected",
                    "cluster_version": str(self._version.current),
                }
                log.warning(
                    "a member holds the cluster's version down: start, upgrade or remove it", extra={"fields": fields}
                )


def _parsed(program: str | None) -> Version:
    try:
        return Version.parse(program or "")
    except ValueError:
        return FIRST
