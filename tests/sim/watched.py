"""Parts of a member that report their calls to the watch (`watch.py`). Otherwise, they behave like the originals."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from cluster import state_machine as ports
from cluster.applier import Applier
from cluster.clock import ClusterClock
from cluster.member_changes.promotion import Promotion
from cluster.members.cluster_version import FIRST
from cluster.members.membership import Membership
from cluster.node import ClusterNode
from cluster.state_machine import Position, UnknownCommand
from cluster.storage.clock_file import ClockFile
from cluster.storage.syncer import InlineSyncer
from etcdpy.server.member.state_machine import FrozenState, StateMachine
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import FIRST_OP, LeaseExpire
from raft.config import Config
from raft.errors import InvalidMessage
from raft.messages import ConfChange, ConfState, Entry, Message, Ready, Snapshot
from raft.rawnode import RawNode
from raft.storage import Storage

from .releases import OLD, since

if TYPE_CHECKING:
    from .member import SimMember

PAUSE_CHANCE = 0.1


class WatchedRawNode(RawNode):
    """Reports the state of raft before and after each call that can change it."""

    __slots__ = ("_member", "_watch")

    def __init__(self, member: SimMember, config: Config, storage: Storage) -> None:
        super().__init__(member.world.plan.tuned(config), storage)
        self._member = member
        self._watch = member.world.watch
        member.raw = self

    def tick(self) -> None:
        role = self._raft.role
        super().tick()
        self._watch.ticked(self._member, self._raft)
        self._watch.moved(self._member, self._raft, role)

    def step(self, message: Message) -> None:
        watch, member, raft = self._watch, self._member, self._raft
        role = raft.role
        watch.stepping(member, raft, message)
        try:
            super().step(message)
        except InvalidMessage as refusal:
            watch.refused(member, message, refusal)
            raise
        watch.stepped(member, raft, message)
        watch.moved(member, raft, role)

    def campaign(self) -> None:
        role = self._raft.role
        super().campaign()
        self._watch.moved(self._member, self._raft, role)

    def apply_conf_change(self, change: ConfChange | None) -> ConfState:
        member, role, before = self._member, self._raft.role, self.conf_state
        conf_state = super().apply_conf_change(change)
        self._watch.moved(member, self._raft, role)
        self._watch.configured(member, member.applier.applied_index + 1, before, conf_state)
        return conf_state

    def read_index(self, context: bytes) -> None:
        self._watch.read_asked(self._member, context)
        super().read_index(context)

    def ready(self, **how: Any) -> Ready:
        ready = super().ready(**how)
        if ready.entries:
            self._member.last_handed = ready.entries
        for state in ready.read_states:
            if state.index:
                self._watch.read_confirmed(self._member, state)
        return ready

    def advance(self, ready: Ready, applied: int | None = None) -> None:
        role = self._raft.role
        super().advance(ready, applied)
        self._watch.moved(self._member, self._raft, role)

    def saved(self, ready: Ready) -> None:
        role = self._raft.role
        super().saved(ready)
        self._watch.moved(self._member, self._raft, role)

    def run_ahead(self, max_unsaved_bytes: int) -> None:
        super().run_ahead(min(max_unsaved_bytes, self._member.world.plan.max_unsaved_bytes))
        self._watch.moved(self._member, self._raft, self._raft.role)


class WatchedStateMachine(StateMachine):
    def __init__(self, member: SimMember, store: Store) -> None:
        super().__init__(store)
        self.is_divisible = False  # the invariants look at whole entries
        self._member = member
        self._watch = member.world.watch

    def apply(self, commands: Sequence[Any], position: Position) -> list[Any]:
        """Most invariants know only the commands of v2."""
        if self._member.program == OLD and any(since(command) > FIRST for command in commands):
            raise UnknownCommand("new command")
        results = super().apply(commands, position)
        shown = [place for place, command in enumerate(commands) if command[-1] < FIRST_OP]
        self._watch.applied(
            self._member, [commands[place] for place in shown], position, [results[place] for place in shown]
        )
        if len(shown) < len(commands):
            self._watch.v3_applied(self._member, [one for one in commands if one[-1] >= FIRST_OP], position)
        return results

    def membership_changed(self, position: Position) -> None:
        super().membership_changed(position)
        self._watch.membership_applied(self._member, position)

    def freeze(self, with_secret: bool = True) -> FrozenState:
        self._watch.dumping(self._member)
        return super().freeze(with_secret)


class WatchedApplier(Applier):
    def __init__(
        self, member: SimMember, state_machine: ports.StateMachine, membership: Membership, *rest: Any
    ) -> None:
        super().__init__(state_machine, membership, *rest)
        self._member = member
        member.applier, member.membership, member.proposals = self, membership, self._proposals

    def apply(self, committed_entries: Sequence[Entry]) -> None:
        """Applying takes no simulated time, so chance decides when the applier pauses."""
        for entry in committed_entries:
            self._member.world.watch.applying(self._member, [entry])
            super().apply([entry])
            if entry is not committed_entries[-1] and self._member.random.random() < PAUSE_CHANCE:
                self._left_ns = 0
                return

    def restore(self, snapshot: Snapshot | None) -> None:
        super().restore(snapshot)
        if snapshot is not None:
            self._member.world.watch.restored(self._member, snapshot)


class WatchedNode(ClusterNode):
    def __init__(self, member: SimMember, *args: Any, **parts: Any) -> None:
        super().__init__(*args, **parts)
        self._member = member

    def _schedule_turn(self) -> None:
        """`SimMember.wake` runs the turns during a save."""

    def propose_as_leader(self, command: Any, done: Any) -> None:
        if isinstance(command, LeaseExpire):
            self._member.world.watch.expiring(self._member, command.ids)
        super().propose_as_leader(command, done)


class WatchedClock(ClusterClock):
    def __init__(self, member: SimMember, *rest: Any) -> None:
        super().__init__(*rest)
        self._member = member
        member.cluster_clock = self

    def become_leader(self, term: int = 0) -> None:
        had_assumed = self._assumed_ns is not None
        clocks = [self._monotonic_ns() + offset_ns for offset_ns, _ in self._votes]
        earliest_ns = min([self.now_ns(), *clocks])
        super().become_leader(term)
        is_elected_alone = term and len(self._member.raw.conf_state.voters) == 1  # the others may have been removed
        if (clocks or is_elected_alone) and self.is_known:
            self._member.world.watch.clocks_compared(earliest_ns)
        if not self.is_known and not had_assumed:
            self._member.world.watch.assumed_time(self._member, self.now_ns())

    def stamp_ns(self) -> int:
        stamp = super().stamp_ns()
        self._member.world.watch.stamped(self._member, stamp)
        return stamp


class WatchedClockFile(ClockFile):
    """`member.clock_saving` has the numbers that may be on the disk: the last one, and an unfinished one."""

    def __init__(self, member: SimMember, path: str) -> None:
        super().__init__(member.disk, path, InlineSyncer())
        self._member = member

    def load(self) -> int:
        loaded, member = super().load(), self._member
        if loaded not in member.clock_saving and not member.rotten:
            text = f"{member} saved {member.clock_saving} of its clock, but restarts with {loaded}"
            member.world.fail("cluster time", text)
        return loaded

    def save(self, ahead_of_wall_ns: int) -> None:
        saving = self._member.clock_saving
        saving.append(ahead_of_wall_ns)
        super().save(ahead_of_wall_ns)
        if self._saved_ns == ahead_of_wall_ns:
            del saving[:-1]


class WatchedPromotion(Promotion):
    """In half of the simulations, only the operator promotes learners."""

    def __init__(self, member: SimMember, node: ClusterNode, raw: RawNode) -> None:
        super().__init__(node, raw)
        self._member = member

    def check(self) -> None:
        if not self._member.world.plan.promotes:
            return
        was_under_way = self._under_way
        super().check()
        if self._under_way and not was_under_way:
            change = self._member.proposals._due[-1].payload
            assert isinstance(change, ConfChange)
            self._member.world.watch.promoting(self._member, change.node_id)
