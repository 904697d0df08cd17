"""The leader's part of `--auto-rejoin`: replaces a member that has lost its data by a learner with a new ID.

With one entry for the removal and another for the addition, a crash in between would leave a member that looks as if
an operator had removed it. So a single entry does both. That is safe without joint consensus, because a learner belongs
to no quorum. The member list always contains the member's peer URLs, and a member that isn't listed stays out.

The request itself is not trusted. The leader connects to the member's *listed* peer URL, with the usual TLS checks,
and the process there must confirm that it gives up the ID. So nobody can evict a member that is paused, partitioned or
switched off without taking over its address and its certificate.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from cluster.members.cluster_version import Version
from cluster.members.membership import Member
from cluster.node import ClusterNode
from cluster.process.logs import get_logger
from cluster.transport.reports import Report

log = get_logger(__name__)

REPLACEMENTS_SINCE: Final = Version(0, 8)
"""An older member would apply only the removal."""

Done = Callable[[str], None]
"""Receives the reason for a refusal, or an empty string."""

CallBack = Callable[[Member, Callable[[Report | str], None]], None]
"""Fetches the report at a member's peer URLs, or the reason for a failure."""


class Replacements:
    """`count` is the number of members that this process has replaced."""

    def __init__(
        self, node: ClusterNode, election_seconds: float, call_back: CallBack, since: Version = REPLACEMENTS_SINCE
    ) -> None:
        self.count = 0
        self._node = node
        self._election_seconds = election_seconds
        self._call_back = call_back
        self._since = since
        self._under_way: set[int] = set()

    def request(self, member_id: int, done: Done, *, may_keep_id: bool) -> None:
        """Make room for a blank member. With `may_keep_id`, a member that has never started is left as it is.

        A linearizable read comes first. It proves that the member list is current, and that the others are a quorum.
        """
        self._node.read_index(partial(self._after_read, member_id, may_keep_id, done))

    def _after_read(self, member_id: int, may_keep_id: bool, done: Done, failure: Exception | None) -> None:
        member = self._node.membership.get(member_id)
        if failure is not None:
            done(f"the quorum is not confirmed: {failure}")
        elif member is None:
            done(f"the cluster has no member {member_id:x}")
        elif may_keep_id and not member.has_started:
            done("")
        elif member_id in self._under_way:
            done(f"an earlier request for member {member_id:x} is still in progress")
        elif obstacle := self._obstacle(member):
            done(obstacle)
        else:
            self._under_way.add(member_id)
            self._call_back(member, partial(self._after_call_back, member, partial(self._finish, member, done)))

    def _obstacle(self, member: Member) -> str:
        node = self._node
        if not node.is_leader:
            return "the leader has changed"
        if member.id in node.reachable() or node.silent_seconds(member.id) <= self._election_seconds:
            return f"member {member.id:x} is still alive"
        if Version.parse(node.cluster_version) < self._since:
            return (
                f"the cluster version is {node.cluster_version}, and automatic replacement needs {self._since}:"
                " stop the member, and run `etcdpyctl member rebuild`"
            )
        return ""

    def _after_call_back(self, member: Member, done: Done, report: Report | str) -> None:
        node = self._node
        if isinstance(report, str):
            done(f"cannot verify the request at the member's peer URL: {report}")
        elif (report.cluster_id, report.gives_up) != (node.membership.cluster_id, member.id):
            done(f"the process at {','.join(member.peer_urls)} has not asked to replace member {member.id:x}")
        elif report.version < Version.parse(node.cluster_version):
            done(f"the member runs {report.version}, but the cluster version is {node.cluster_version}")
        elif obstacle := self._obstacle(member):
            done(obstacle)
        else:
            node.replace_member(member.id, lambda error: done("" if error is None else f"not committed: {error!r}"))

    def _finish(self, member: Member, done: Done, refusal: str) -> None:
        self._under_way.discard(member.id)
        if not refusal:
            self.count += 1
            log.warning(
                "replaced a member that has lost its data",
                extra={"fields": {"member": f"{member.id:x}", "name": member.name}},
            )
        done(refusal)
