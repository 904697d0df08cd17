"""The part of the cluster that every API may use: members, leader, membership changes and linearizable reads.

`Node` is the interface of the running member. Its callbacks get a result or an exception. They are called exactly once,
and possibly before the function returns. `awaited` converts such a function to a coroutine.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Hashable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, Protocol

from cluster.calls import Calls
from cluster.disk.disk_status import DiskLag, DiskStatus
from cluster.errors import NotEnoughStartedMembers, RequestTimeout
from cluster.members.cluster_version import FIRST, Version
from cluster.members.membership import Member, Membership, PeerUrlExists, compute_member_id
from cluster.members.reconfiguration import CAUGHT_UP_ENTRIES
from cluster.node import NodeStatus
from etcdpy.base.names.urls import places
from etcdpy.server.etcd_version import CLUSTER_VERSION, MIXED_CLUSTER_VERSION
from etcdpy.server.process.work import Cancellable
from raft.messages import ConfChangeType

TRANSFER_SECONDS: Final = 5.0
POLL_SECONDS: Final = 0.01


class Node(Protocol):
    """The running member (`cluster.node.ClusterNode`). `cancel` frees a read, or a command that raft has not been given
    yet, and ends it with `Cancelled`. Otherwise, it does nothing."""

    @property
    def status(self) -> NodeStatus: ...

    @property
    def lead(self) -> int: ...
    @property
    def is_leader(self) -> bool: ...
    @property
    def term(self) -> int: ...
    @property
    def raft_index(self) -> int: ...
    @property
    def last_index(self) -> int: ...
    @property
    def disk(self) -> DiskStatus: ...
    @property
    def lag(self) -> DiskLag: ...
    @property
    def membership(self) -> Membership: ...

    @property
    def leader_changes(self) -> int: ...
    @property
    def lead_elected_at(self) -> float:
        """The time of the last change of leader (event loop clock)."""

    @property
    def proposals_pending(self) -> int: ...
    @property
    def proposals_failed(self) -> int: ...
    @property
    def client_proposals_failed(self) -> int: ...

    @property
    def slow_read_indexes(self) -> int: ...

    @property
    def failed_read_indexes(self) -> int: ...

    @property
    def heartbeats_late(self) -> int:
        """The number of heartbeats that this member has sent too late, as leader."""

    @property
    def cluster_version(self) -> str:
        """Commands of newer versions are refused."""

    def member_versions(self) -> Mapping[int, str | None]:
        """The version of each member's program; None for a member that is not connected."""

    def follower_lags(self) -> Mapping[int, int]:
        """On the leader, the number of committed entries that each other member lacks. Otherwise, it is empty."""

    def now_ns(self) -> int:
        """The cluster's time."""

    def propose(self, command: Any, done: Callable[[Any], None], client: Hashable = None) -> Cancellable | None:
        """`done` gets the result of the state machine, or a `ClusterError`. `client` identifies a connection: clients
        take turns, and each one's order is kept. Returns None if the command was refused at once."""

    def read_index(self, done: Callable[[Any], None]) -> Cancellable | None:
        """`done` gets None as soon as this member has applied everything that was committed before this call, or a
        `ClusterError`."""

    def as_leader(self, done: Callable[[Any], None]) -> None:
        """Like `read_index` without messages, but valid only together with `propose_as_leader`."""

    def propose_as_leader(self, command: Any, done: Callable[[Any], None]) -> None:
        """Proposes a small command before all waiting ones, and only in this term."""

    @property
    def calls(self) -> Calls: ...
    @property
    def can_call(self) -> bool:
        """Whether all members know calls. A member can always call itself."""

    @property
    def request_timeout(self) -> float: ...
    @property
    def postponements(self) -> int:
        """Rises at each tick while other members may be applying a slow command."""

    def reachable(self) -> set[int]:
        """The connected members, including this one."""

    def silent_seconds(self, member_id: int) -> float:
        """The time since the member's last raft message."""

    def transfer_leadership(self, to: int) -> bool:
        """If this member leads, asks the voter `to` to take over."""

    def change_membership(
        self, change_type: ConfChangeType, member: Member, done: Callable[[Any], None], max_learners: int | None = None
    ) -> None:
        """`done` gets None as soon as the change is applied, or a `MembershipError` or `ClusterError`."""


class Files(Protocol):
    """The member's data directory (`cluster.disk.disk_manager.DiskManager`)."""

    damages: int
    made: int

    def ask(self, done: Callable[[Any], None]) -> None:
        """`done` gets None after a checkpoint, or a `ClusterError`."""


class NoFiles:
    """The `Files` of a node that has its state only in memory."""

    def __init__(self) -> None:
        self.damages = self.made = 0

    def ask(self, done: Callable[[Any], None]) -> None:
        done(None)


class ClusterService:
    """`id` is the hexadecimal cluster id."""

    def __init__(self, node: Node, wall_seconds: Callable[[], float], files: Files | None = None) -> None:
        """`wall_seconds` returns the Unix time. It is part of the ids of new members, so that no id is used twice."""
        self.node = node
        self.files: Files = NoFiles() if files is None else files
        self.id = f"{node.membership.cluster_id:x}"
        self.on_first_read: list[Callable[[], object]] = []  # called when `check_linearizable` first succeeds
        self._wall_seconds = wall_seconds

    @property
    def members(self) -> list[Member]:
        """The members, sorted by their first peer URL as in etcd."""
        return sorted(self.node.membership.members, key=lambda member: member.peer_urls[:1])

    @property
    def leader(self) -> Member | None:
        return self.node.membership.get(self.node.status.lead)

    @property
    def etcd_version(self) -> str:
        """The version of etcd that all members serve. Until a new cluster has agreed, the connected members count."""
        oldest = Version.parse(self.node.cluster_version)
        if oldest == FIRST:
            with suppress(ValueError):  # a peer may name any version
                oldest = min([Version.parse(one) for one in self.node.member_versions().values() if one], default=FIRST)
        return CLUSTER_VERSION if oldest >= Version(0, 5) else MIXED_CLUSTER_VERSION

    @property
    def is_leader(self) -> bool:
        return self.node.is_leader

    async def add_member(
        self, peer_urls: Sequence[str], *, stays_learner: bool = False, max_learners: int | None = None
    ) -> Member:
        """The new member votes once it has caught up; with `stays_learner` only after `promote_member`. Raises
        `MembershipError` or `ClusterError`, like the other changes."""
        urls, seconds = tuple(peer_urls), int(self._wall_seconds())
        while (member_id := compute_member_id(urls, "", seconds)) in self.node.membership.removed:
            seconds += 1
        member = Member(member_id, "", urls, stays_learner=stays_learner)
        limit = max_learners if stays_learner else None
        self.node.membership.check_room(limit)
        self._refuse_other_spellings(member)
        all_check = Version.parse(self.node.cluster_version) >= Version(0, 5)  # again, in the order of the log
        await self._change(ConfChangeType.ADD_LEARNER, member, limit if all_check else None)
        return member

    def has_caught_up(self, member: Member) -> bool:
        """Only the leader knows how far a member is behind. Other members see that it has started and is connected."""
        is_connected = self.node.member_versions()[member.id] is not None
        return bool(member.name) and is_connected and self.node.follower_lags().get(member.id, 0) <= CAUGHT_UP_ENTRIES

    async def promote_member(self, member: Member) -> None:
        """Raises `LearnerNotReady` if the leader finds the member behind or silent."""
        await self._change(ConfChangeType.ADD_VOTER, member)

    async def update_member(self, member_id: int, peer_urls: Sequence[str]) -> None:
        member = Member(member_id, "", tuple(peer_urls))
        self._refuse_other_spellings(member)
        await self._change(ConfChangeType.UPDATE, member)

    def _refuse_other_spellings(self, member: Member) -> None:
        """The log refuses only a URL with the same text as another member's, and old logs must keep their results."""
        taken = [url for other in self.members if other.id != member.id for url in other.peer_urls]
        for url in member.peer_urls:
            if url not in taken and places([url]) <= places(taken):
                raise PeerUrlExists(url)

    async def remove_member(self, member_id: int) -> None:
        if [member.id for member in self.node.membership.members] == [member_id]:
            raise NotEnoughStartedMembers  # the last member can't be removed
        await self._change(ConfChangeType.REMOVE, Member(member_id, "", ()))

    async def _change(self, change_type: ConfChangeType, member: Member, max_learners: int | None = None) -> None:
        await awaited(lambda done: self.node.change_membership(change_type, member, done, max_learners))

    async def transfer_leadership(self, to: int) -> None:
        """Returns when the voter `to` leads. Raises `ClusterError` if this takes too long."""
        self.node.transfer_leadership(to)
        loop = asyncio.get_running_loop()
        deadline = loop.time() + TRANSFER_SECONDS
        while self.node.status.lead != to:
            if loop.time() > deadline:
                raise RequestTimeout
            await asyncio.sleep(POLL_SECONDS)

    async def check_linearizable(self) -> None:
        """Returns when this member has applied everything that was committed before this call. Raises
        `ClusterError`."""
        await awaited(self.node.read_index)
        while self.on_first_read:
            self.on_first_read.pop()()


async def awaited(start: Callable[[Callable[[Any], None]], object]) -> Any:
    """Calls `start` with a callback, and returns or raises its result. Cancelling this coroutine does not stop the
    request."""
    results: list[Any] = []
    future: asyncio.Future[None] | None = None

    def done(result: Any) -> None:
        results.append(result)
        if future is not None and not future.done():
            future.set_result(None)

    start(done)
    if not results:
        future = asyncio.get_running_loop().create_future()
        await future
    if isinstance(results[0], Exception):
        raise results.pop()  # its traceback keeps this frame, which must not keep it in turn
    return results[0]
