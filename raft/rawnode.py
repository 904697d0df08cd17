"""The interface of raft: the caller reports events, and gets a `Ready` with the work that results from them.

`RawNode` has no clock, random source or I/O of its own. It is not thread-safe. The caller repeats these steps:

1. Call `tick()` at a regular interval, `step()` for each message from another member, and `propose()` and
   `read_index()` for clients.
2. While `has_ready()` is true, call `ready()`, do its work, and call `advance()`. README.md explains the work.

After a crash, create a new `RawNode` from the same storage. If a save fails, stop the member, and don't try again.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from raft import candidate, confchange, follower, held_messages, leader
from raft.config import Config
from raft.errors import ProposalDropped, ReadyOutstanding
from raft.messages import (
    NONE,
    ConfChange,
    ConfState,
    Entry,
    EntryType,
    HardState,
    Message,
    MessageType,
    ReadState,
    Ready,
    Role,
    SoftState,
)
from raft.progress import ProgressState
from raft.raft import Raft
from raft.read_only import ReadRequest
from raft.step import step
from raft.storage import Storage

PROP: Final = MessageType.PROP
CANDIDATE: Final = Role.CANDIDATE
LEADER: Final = Role.LEADER


class ProgressStatus(NamedTuple):
    """A leader's information about another member. A learner has caught up when `match` is close to the last index."""

    match: int
    next: int
    state: ProgressState
    recent_active: bool
    pending_snapshot: int
    is_learner: bool


class Status(NamedTuple):
    """The state of a member, for monitoring."""

    id: int
    """This member's ID."""
    term: int
    """The current term."""
    vote: int
    """The candidate that this member voted for in this term, or `NONE`."""
    lead: int
    """The leader's ID, or `NONE`."""
    role: Role
    """This member's role."""
    commit: int
    """The highest index known to be committed."""
    applied: int
    """The last applied index."""
    last_index: int
    """The index of the last log entry."""
    lead_transferee: int
    """The target of a leadership transfer in progress, or `NONE`."""
    conf_state: ConfState
    """The current voters and learners."""
    progress: dict[int, ProgressStatus]
    """The replication progress of each other member. Empty except on the leader."""


class RawNode:
    """The Raft algorithm for one member, without I/O, clocks or threads.

    Pass in ticks, messages and proposals. Then perform the work in each `Ready`, and call `advance`.

    Example:
        storage = MemoryStorage(ConfState(voters=(1,)))  # one member, so no messages
        node = RawNode(Config(id=1, random=random.Random()), storage)
        node.campaign()
        while node.has_ready():
            ready = node.ready()
            storage.save(ready.hard_state, ready.entries, ready.snapshot)
            node.advance(ready)
        assert node.role == Role.LEADER
    """

    __slots__ = ("_last_hard_state", "_outstanding", "_raft", "_saving", "_soft_state")

    def __init__(self, config: Config, storage: Storage) -> None:
        """The node starts as a follower with the data in `storage`. Inconsistent data raises `StorageError`."""
        self._raft = Raft(config, storage)
        self._last_hard_state = self._raft.saved
        self._soft_state = SoftState(NONE, Role.FOLLOWER)
        self._outstanding: Ready | None = None
        self._saving: Ready | None = None

    # State.

    @property
    def id(self) -> int:
        """This member's ID."""
        return self._raft.id

    @property
    def term(self) -> int:
        """The current term."""
        return self._raft.term

    @property
    def lead(self) -> int:
        """The leader's ID, or `NONE` if no leader is known."""
        return self._raft.lead

    @property
    def role(self) -> Role:
        """This member's current role."""
        return self._raft.role

    @property
    def commit(self) -> int:
        """The highest index known to be committed."""
        return self._raft.log.commit

    @property
    def last_index(self) -> int:
        """The index of the last log entry, saved or not."""
        return self._raft.log.last_index

    @property
    def durable_index(self) -> int:
        """The last index that is on this member's disk. It is 0 while a received snapshot is being saved."""
        return self._raft.log.stable_index

    @property
    def unsaved_bytes(self) -> int:
        """The approximate memory use of the entries after `durable_index`."""
        return self._raft.log.unstable.size

    def entries(self, lo: int, hi: int, max_bytes: int) -> tuple[Entry, ...]:
        """Read the entries `lo..hi-1`, saved or not: at least one, and otherwise up to `max_bytes`.

        Raises Compacted if the log no longer contains `lo`."""
        return self._raft.log.entries(lo, hi, max_bytes)

    @property
    def received_commit(self) -> int:
        """The highest commit index that another leader has sent. A removed member may stop as soon as this index covers
        its removal, because then the others know about it."""
        return self._raft.received_commit

    @property
    def commit_told(self) -> int:
        """An alias of `received_commit`, kept for compatibility."""
        return self.received_commit

    @property
    def applied(self) -> int:
        """The last index that the application has applied."""
        return self._raft.log.applied

    @property
    def conf_state(self) -> ConfState:
        """The current voters and learners."""
        return self._raft.tracker.conf_state

    def status(self) -> Status:
        """Return this member's state, for monitoring."""
        raft, log = self._raft, self._raft.log
        progress = {}
        if raft.role == LEADER:
            for peer in raft.tracker.peers:
                is_learner = peer.id in raft.tracker.conf_state.learners
                progress[peer.id] = ProgressStatus(
                    peer.match, peer.next, peer.state, peer.recent_active, peer.pending_snapshot, is_learner
                )
        return Status(
            id=raft.id,
            term=raft.term,
            vote=raft.vote,
            lead=raft.lead,
            role=raft.role,
            commit=log.commit,
            applied=log.applied,
            last_index=log.last_index,
            lead_transferee=raft.lead_transferee,
            conf_state=raft.tracker.conf_state,
            progress=progress,
        )

    # Events.

    def tick(self) -> None:
        """Advance the logical clock by one tick. Call this at a regular interval to drive elections and heartbeats."""
        raft = self._raft
        if raft.is_saving:
            raft.persisted_messages = held_messages.merge(raft.persisted_messages)
        if raft.role == LEADER:
            leader.tick(raft)
        elif raft.role == Role.FOLLOWER:
            follower.tick(raft)
        else:
            candidate.tick(raft)

    def campaign(self) -> None:
        """Start an election now, if this member is eligible."""
        candidate.campaign(self._raft)

    def abstain(self, abstains: bool) -> None:
        """Set whether this member refrains from starting elections, even for a leadership transfer. It still votes."""
        self._raft.abstains = abstains

    def postpone_election(self) -> None:
        """Restart a follower's election timeout, or a leader's quorum check.

        Use this when the application knows why the other members are silent.
        """
        if self._raft.lead != NONE:
            self._raft.election_elapsed = 0

    def step(self, message: Message) -> None:
        """Process a message from another member. A `PROP` without a sender is this member's own proposal.

        Raises:
            InvalidMessage: A correct member would never send this message. The node remains usable.
            ProposalDropped: A `PROP` cannot be appended to the log. The node remains usable.
        """
        step(self._raft, message)

    def propose(self, data: bytes) -> None:
        """Propose `data` as a log entry. It is committed once it appears in `Ready.committed_entries`.

        A follower forwards the proposal to the leader, and it can be lost on the way.

        Raises:
            ProposalDropped: There is no leader, a leadership transfer is in progress, too many entries are uncommitted,
                or this member was removed.
        """
        self._propose(Entry(0, 0, EntryType.NORMAL, data))

    def propose_conf_change(self, change: ConfChange) -> None:
        """Propose a membership change. The entry's data is `confchange.encode(change)`.

        If the leader rejects a change that a follower forwarded, it does so silently, and the application must retry.

        Raises:
            ConfChangeRefused: The change is invalid, or another change is pending.
            ProposalDropped: For the same reasons as in `propose`.
        """
        confchange.check(self.conf_state, change)
        self._propose(Entry(0, 0, EntryType.CONF_CHANGE, confchange.encode(change)))

    def _propose(self, entry: Entry) -> None:
        raft = self._raft
        if raft.id not in raft.tracker.progress:
            raise ProposalDropped("this member is not part of the cluster")
        if raft.role == LEADER:
            leader.propose(raft, (entry,))
        else:
            step(raft, Message(PROP, raft.id, entries=(entry,)))

    def apply_conf_change(self, change: ConfChange | None) -> ConfState:
        """Apply a committed membership change, and return the new membership.

        Call this for every `CONF_CHANGE` entry. Pass None if the state machine rejects the change. All members must
        make the same decision.
        """
        raft = self._raft
        if change is not None:
            raft.configure(confchange.apply(raft.tracker.conf_state, change))
            if raft.role == LEADER:
                leader.conf_changed(raft)
            elif raft.role != Role.FOLLOWER and not raft.tracker.is_voter(raft.id):
                raft.become_follower(raft.term, NONE)
        return raft.tracker.conf_state

    def read_index(self, context: bytes) -> None:
        """Start a linearizable read. A later `Ready` contains a `ReadState` with this context."""
        raft = self._raft
        if raft.role == LEADER:
            leader.ask_read(raft, ReadRequest(raft.id, context))
        elif raft.lead != NONE and len(raft.forwarded_reads.waiting) < raft.config.max_waiting_reads:
            raft.forwarded_reads.waiting.append(context)
        else:
            raft.read_states.append(ReadState(0, context))

    def transfer_leader(self, to: int) -> None:
        """Transfer the leadership to the voter `to`. The transfer is cancelled after an election timeout.

        A follower may request the leadership for itself. Any other call on a follower does nothing.
        """
        raft = self._raft
        if raft.role == LEADER:
            leader.transfer(raft, to)
        elif to == raft.id and raft.lead != NONE:
            raft.send(Message(MessageType.TRANSFER_LEADER, raft.lead, raft.id))

    def report_unreachable(self, member: int) -> None:
        """Report that messages to `member` are being lost."""
        if self._raft.role == LEADER:
            leader.report_unreachable(self._raft, member)

    def report_snapshot(self, member: int, ok: bool) -> None:
        """Report whether a snapshot reached `member`. Call this once for each `SNAP` message."""
        if self._raft.role == LEADER:
            leader.report_snapshot(self._raft, member, ok=ok)

    # Work for the caller.

    def has_ready(self, *, announce: bool = True) -> bool:
        """Return whether `ready` would return any work, given the same `announce`."""
        raft = self._raft
        return bool(
            raft.messages
            or raft.read_states
            or (raft.log.applying < raft.log.commit and self._can_apply())
            or (not raft.is_saving and self._needs_save())
            or (leader.has_messages_due(raft, False) if raft.role == LEADER else raft.forwarded_reads.waiting)
            or raft.lead != self._soft_state.lead
            or raft.role != self._soft_state.role
            or (announce and self.has_announcement)
        )

    def _can_apply(self) -> bool:
        raft, log = self._raft, self._raft.log
        if not raft.async_saves:
            return log.has_committed_entries
        return (log.has_committed_entries or raft.may_run_ahead) and log.can_apply_next(raft.saved.commit)

    def _needs_save(self) -> bool:
        raft, log, last = self._raft, self._raft.log, self._last_hard_state
        return bool(
            raft.persisted_messages
            or log.unstable.has_more
            or raft.term != last.term
            or raft.vote != last.vote
            or (raft.async_saves and log.applying < log.commit and not log.can_apply_next(last.commit))
        )

    @property
    def has_announcement(self) -> bool:
        """Whether `ready(announce=False)` has postponed any work. Ask when `has_ready(announce=False)` is false."""
        raft = self._raft
        if raft.log.commit != self._last_hard_state.commit and not raft.is_saving:
            return True
        return raft.role == LEADER and leader.has_messages_due(raft, True)

    def ready(self, *, announce: bool = True) -> Ready:
        """Return the next batch of work. Call `advance` when it is done.

        Args:
            announce: If false, a new commit index is saved and sent only with the next entries, which saves messages,
                and a read contacts only the fastest majority. If no entries follow soon, call again with
                `announce=True`.

        Raises:
            ReadyOutstanding: `advance` was not called for the previous `Ready`.
        """
        if self._outstanding is not None:
            raise ReadyOutstanding("advance() was not called for the last Ready")
        raft = self._raft
        if raft.role == LEADER:
            leader.compose_messages(raft, announce)
        else:
            follower.forward_reads(raft)
        entries: tuple[Entry, ...] = ()
        persisted: tuple[Message, ...] = ()
        snapshot, hard_state, must_sync, has_save = None, None, False, False
        if not raft.is_saving:
            entries, snapshot = raft.log.unstable.hand_out()
            has_save = bool(entries) or snapshot is not None
            hard_state, must_sync = self._hand_out_hard_state(announce or has_save)
            persisted = tuple(raft.persisted_messages)
            raft.persisted_messages.clear()
        self._outstanding = Ready(
            self._hand_out_soft_state(),
            hard_state,
            entries,
            snapshot,
            self._hand_out_committed() if raft.log.applying < raft.log.commit else (),
            tuple(raft.messages),
            persisted,
            tuple(raft.read_states),
            must_sync or has_save,
        )
        if raft.async_saves and (has_save or hard_state is not None):
            self._saving, raft.is_saving = self._outstanding, True
        raft.messages.clear()
        raft.read_states.clear()
        return self._outstanding

    def _hand_out_committed(self) -> tuple[Entry, ...]:
        raft, log = self._raft, self._raft.log
        runs_ahead = log.commit > log.stable_index and raft.may_run_ahead
        saved_commit = raft.saved.commit if raft.async_saves else None
        return log.hand_out_committed(raft.config.max_committed_bytes_per_ready, runs_ahead, saved_commit)

    def _hand_out_hard_state(self, with_commit: bool) -> tuple[HardState | None, bool]:
        """The hard state if it must be saved, and whether the save must be synced. Term and vote must be synced.

        The commit index only makes the next start faster, so it can wait unless `with_commit`. But an index that
        commits a membership change must be synced, too. A removed member stops when it receives this index. If the
        others then forgot it in a power cut, they could wait for the removed member's vote forever."""
        raft, old = self._raft, self._last_hard_state
        commit = raft.log.commit
        if commit == old.commit and raft.term == old.term and raft.vote == old.vote:
            return None, False
        changes_members = commit != old.commit and raft.log.has_conf_change(old.commit, commit)
        must_sync = changes_members or raft.term != old.term or raft.vote != old.vote
        if not must_sync and not with_commit:
            return None, False
        self._last_hard_state = HardState(raft.term, raft.vote, commit)
        return self._last_hard_state, must_sync

    def _hand_out_soft_state(self) -> SoftState | None:
        raft = self._raft
        if raft.lead == self._soft_state.lead and raft.role == self._soft_state.role:
            return None
        self._soft_state = SoftState(raft.lead, raft.role)
        return self._soft_state

    def advance(self, ready: Ready, applied: int | None = None) -> None:
        """Report that the work in `ready` is done.

        Only then does this member count its own vote and entries. With asynchronous saves, report the save separately
        with `saved`.

        Args:
            applied: The last applied index, if only some of the committed entries were applied. The next `Ready`
                contains the rest again.

        Raises:
            ReadyOutstanding: `ready` is not the most recent `Ready`.
        """
        if ready is not self._outstanding:
            raise ReadyOutstanding("advance() must get the Ready that ready() returned last")
        self._outstanding = None
        log = self._raft.log
        if not self._raft.async_saves:
            self._count_saved(ready)
        if ready.committed_entries:
            last_index = ready.committed_entries[-1].index
            if applied is not None and applied < last_index:
                log.applying = last_index = applied
            log.applied_to(last_index)

    def _count_saved(self, ready: Ready) -> None:
        raft, log = self._raft, self._raft.log
        if ready.hard_state is not None:
            raft.saved = ready.hard_state
            if raft.role == CANDIDATE:
                candidate.count_own_vote(raft)
        if ready.snapshot is not None:
            log.snapshot_stable(ready.snapshot)
        if ready.entries:
            last = ready.entries[-1]
            log.unstable.stable_to(last.index, last.term)
            if raft.role == LEADER:
                raft.acknowledge_own()

    # Asynchronous saves. README.md explains them.

    def enable_async_saves(self) -> None:
        """Let raft continue while a save is in flight. Call this before the first `ready()`.

        Call `advance` as soon as a save has started, and `saved` when it has finished. In between, no Ready contains
        a hard state, entries, a snapshot or persisted messages."""
        self._raft.async_saves = True

    def saved(self, ready: Ready) -> None:
        """Report that the hard state, entries and snapshot of `ready` are saved, and that its snapshot is restored.

        Raises ReadyOutstanding unless this is the save in flight, and `advance` was called for the last Ready."""
        if ready is not self._saving or self._outstanding is not None:
            raise ReadyOutstanding("saved() must get the Ready whose save is in flight, after advance()")
        raft = self._raft
        self._saving, raft.is_saving = None, False
        if len(raft.persisted_messages) > 1:
            raft.persisted_messages = held_messages.merge(raft.persisted_messages)
        self._count_saved(ready)

    def pause_saves(self, is_paused: bool) -> None:
        """Keep saves out of each Ready while the caller uses the storage itself, for example to compact the log.

        Raises ReadyOutstanding if a save is in flight."""
        if self._saving is not None:
            raise ReadyOutstanding("pause_saves() was called while a save is in flight")
        self._raft.is_saving = is_paused

    def run_ahead(self, max_unsaved_bytes: int) -> None:
        """Allow `committed_entries` that a majority has saved but this member has not, while `unsaved_bytes` is below
        the limit. The initial limit, 0, turns this off. Raises ValueError without asynchronous saves."""
        raft = self._raft
        if not raft.async_saves:
            raise ValueError("run_ahead() requires enable_async_saves()")
        raft.max_unsaved_bytes = max_unsaved_bytes
        if raft.role == LEADER:
            raft.maybe_commit()
