"""The state of one member, and the changes of its role.

The modules `follower`, `candidate` and `leader` have the behaviour of each role, and `step` selects between them. This
module imports none of them.

Invariants: the term never decreases; a member votes at most once in a term (section 5.2); a leader's term and vote are
on disk, because its own vote counts only after the save.
"""

from __future__ import annotations

import sys
from collections import deque
from typing import Final

from raft.config import Config
from raft.errors import StorageError
from raft.log import Log
from raft.messages import NONE, ConfState, Entry, EntryType, HardState, Message, MessageType, ReadState, Role, Snapshot
from raft.progress import Progress, Receipts
from raft.read_only import ForwardedReads, ReadRequest, ReadRounds
from raft.storage import Storage
from raft.tracker import Tracker

READ_INDEX_RESP: Final = MessageType.READ_INDEX_RESP


class Raft:
    """The state for the other modules of this package. Callers use `RawNode`."""

    __slots__ = (
        "abstains",
        "appends_due",
        "async_saves",
        "config",
        "election_elapsed",
        "election_timeout",
        "forwarded_reads",
        "heartbeat_due",
        "heartbeat_elapsed",
        "id",
        "is_saving",
        "lead",
        "lead_transferee",
        "leaving_at",
        "log",
        "max_unsaved_bytes",
        "messages",
        "pending_conf_index",
        "persisted_messages",
        "read_rounds",
        "read_states",
        "receipts",
        "received_commit",
        "role",
        "saved",
        "term",
        "term_start",
        "tracker",
        "transfer_elapsed",
        "uncommitted_bytes",
        "uncommitted_sizes",
        "vote",
    )

    def __init__(self, config: Config, storage: Storage) -> None:
        hard_state, conf_state = storage.initial_state()
        self.config = config
        self.id = config.id
        self.log = Log(storage, hard_state, config.applied)
        self.term, self.vote = hard_state.term, hard_state.vote
        if self.term < self.log.last_term:
            raise StorageError(f"term {self.term} is older than the last entry's {self.log.last_term}")
        self.saved = HardState(self.term, self.vote, hard_state.commit)
        self.role = Role.FOLLOWER
        self.lead = NONE
        self.abstains = False
        self.async_saves = False
        self.is_saving = False  # an asynchronous save is in flight, so no Ready may contain another
        self.max_unsaved_bytes = 0
        self.receipts = Receipts()
        self.received_commit = 0  # the highest commit index that another leader has sent
        self.tracker = Tracker(config)
        self.tracker.configure(conf_state, self.log.last_index + 1)
        self.messages: list[Message] = []
        self.persisted_messages: list[Message] = []
        self.read_states: list[ReadState] = []
        self.forwarded_reads = ForwardedReads(config.random.getrandbits(64))
        self.election_elapsed = 0
        self._draw_election_timeout()
        self._reset_leadership()

    def _reset_leadership(self) -> None:
        """Clears the fields that only a leader uses."""
        self.term_start = 0
        self.pending_conf_index = 0
        self.heartbeat_elapsed = 0
        self.heartbeat_due = False
        self.appends_due = False
        self.lead_transferee = NONE
        self.transfer_elapsed = 0
        self.leaving_at = 0
        self.uncommitted_bytes = 0
        self.uncommitted_sizes: deque[int] = deque()
        self.read_rounds = ReadRounds()

    def _draw_election_timeout(self) -> None:
        ticks = self.config.election_ticks
        self.election_timeout = self.config.random.randrange(ticks, 2 * ticks)

    # Properties.

    @property
    def is_promotable(self) -> bool:
        """Whether this member may start an election: it is a voter, has no snapshot to save, and doesn't abstain."""
        return self.tracker.is_voter(self.id) and self.log.unstable.snapshot is None and not self.abstains

    @property
    def committed_in_term(self) -> bool:
        """Whether this leader has committed an entry of its own term. Only then does it know all committed entries
        (section 8)."""
        return self.log.commit >= self.term_start

    @property
    def may_run_ahead(self) -> bool:
        """Whether this member may commit and apply entries that its own disk lacks.

        The last saved entry must have the current term. Then the disk contains a prefix of the leader's log, and no
        stale entry at an index that is applied. `stable_index` is 0 while a snapshot is pending."""
        log = self.log
        return log.unstable.size < self.max_unsaved_bytes and log.term(log.stable_index) == self.term

    @property
    def is_vote_unsaved(self) -> bool:
        return self.saved.term != self.term or self.saved.vote != self.vote

    # Changes of role (sections 5.1 and 5.2).

    def become_follower(self, term: int, lead: int) -> None:
        self._reset(term)
        self.role = Role.FOLLOWER
        self.lead = lead

    def become_pre_candidate(self) -> None:
        """Before an election, a member finds out whether it could win. This changes neither term nor vote (thesis,
        section 9.6)."""
        self._reset(self.term)
        self.role = Role.PRE_CANDIDATE

    def become_candidate(self) -> None:
        self._reset(self.term + 1)
        self.role = Role.CANDIDATE
        self.vote = self.id

    def become_leader(self) -> None:
        """A new leader first adds an empty entry of its own term (section 8)."""
        self._reset(self.term)
        self.role = Role.LEADER
        self.lead = self.id
        log = self.log
        self.tracker.reset(log.last_index + 1)
        self._count_uncommitted()
        self.term_start = self.pending_conf_index = log.last_index + 1
        self.append(EntryType.NORMAL, b"")
        self.acknowledge_own()

    def _reset(self, term: int) -> None:
        if term != self.term:
            self.term = term
            self.vote = NONE
        self.lead = NONE
        self.election_elapsed = 0
        self._draw_election_timeout()
        self.tracker.votes = {}
        self.receipts = Receipts()
        self._drop_reads()
        self._reset_leadership()

    def forget_leader(self) -> None:
        """Called when the leader is silent, and this member may not start an election."""
        self.lead = NONE
        self.election_elapsed = 0
        self._drop_reads()

    # Outgoing messages.

    def send(self, message: Message) -> None:
        """Queues a message that does not depend on this member's disk."""
        self.messages.append(message)

    def send_after_save(self, message: Message) -> None:
        """Queues a message that is valid only after this member's term, vote and entries are on disk."""
        self.persisted_messages.append(message)

    # The leader's log.

    def append(self, entry_type: int, data: bytes) -> None:
        """Adds an entry of this term. The next Ready sends it to the followers."""
        entry = Entry(self.term, self.log.last_index + 1, entry_type, data)
        self.log.append(entry)
        self.uncommitted_sizes.append(len(data))
        self.uncommitted_bytes += len(data)
        self.appends_due = True

    def _count_uncommitted(self) -> None:
        """Records the size of each uncommitted entry, including those of earlier terms."""
        lo, hi = self.log.commit + 1, self.log.last_index + 1
        if lo < hi:
            entries = self.log.entries(lo, hi, sys.maxsize)
            self.uncommitted_sizes.extend(len(entry.data) for entry in entries)
            self.uncommitted_bytes = sum(self.uncommitted_sizes)

    def maybe_commit(self) -> bool:
        """Commits entries that a majority has on disk. The last of them must be of the leader's own term (section
        5.4.2). Returns whether the commit index has grown."""
        index = self.tracker.committed_index()
        if self.async_saves and index > self.log.stable_index and not self.may_run_ahead:
            index = self.log.stable_index  # reads need a commit index that this member can apply
        if index <= self.log.commit or index < self.term_start:
            return False
        for _ in range(index - self.log.commit):
            self.uncommitted_bytes -= self.uncommitted_sizes.popleft()
        self.log.commit_to(index)
        self.appends_due = True
        return True

    def acknowledge_own(self) -> bool:
        """Counts the entries on the leader's own disk. Returns whether the commit index has grown."""
        own = self.tracker.progress.get(self.id)
        if own is not None:
            own.maybe_update(self.log.stable_index)
        return self.maybe_commit()

    # Members.

    def configure(self, conf_state: ConfState) -> None:
        self.tracker.configure(conf_state, max(1, self.log.last_index))

    def restore(self, snapshot: Snapshot) -> None:
        """Replaces the log and the members by those of the snapshot."""
        self.log.restore(snapshot)
        self.tracker.conf_state = snapshot.conf_state
        self.tracker.reset(snapshot.index + 1)

    # Reads.

    def answer_read(self, request: ReadRequest, read_index: int) -> None:
        """Sends the read index to the member that asked. Index 0 means that the request was dropped."""
        if request.sender == self.id:
            self.read_states.append(ReadState(read_index, request.context))
        else:
            self.send(
                Message(READ_INDEX_RESP, request.sender, self.id, self.term, index=read_index, context=request.context)
            )

    def drop_contexts(self, contexts: list[bytes]) -> None:
        self.read_states.extend(ReadState(0, context) for context in contexts)

    def _drop_reads(self) -> None:
        """Drops the reads that waited for the old leader, so that their callers can repeat them. Followers notice the
        new term, and drop their own reads."""
        self.drop_contexts(self.forwarded_reads.take_all())
        if self.role == Role.LEADER:
            requests = self.read_rounds.take_all()
            self.drop_contexts([request.context for request in requests if request.sender == self.id])

    # Other members.

    def progress_of(self, member: int) -> Progress | None:
        """The progress of another member. None for this member itself, and for ids outside the cluster."""
        return None if member == self.id else self.tracker.progress.get(member)
