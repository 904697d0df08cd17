"""The data types that raft exchanges with its caller.

All are immutable NamedTuples: fast to create, compared by value, and packed by msgpack as arrays. The names come from
the Raft paper and etcd. A member's id is an unsigned 64-bit number. It is never 0: `NONE` (0) means "no member".
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final, NamedTuple

NONE: Final = 0
"""The member ID that means "no member", for example when no leader is known."""


class EntryType(IntEnum):
    """The kind of data in a log entry."""

    NORMAL = 0
    """Application data."""
    CONF_CHANGE = 1
    """An encoded `ConfChange`."""


class Entry(NamedTuple):
    """An entry of the replicated log (Raft paper, section 5.3). Each new leader adds one with empty `data`."""

    term: int
    """The term of the leader that created the entry."""
    index: int  # type: ignore[assignment]  # hides the method tuple.index, which is not used here
    """The position in the log."""
    type: int = EntryType.NORMAL
    """An `EntryType`."""
    data: bytes = b""
    """The payload."""


class ConfState(NamedTuple):
    """The membership of a cluster."""

    voters: tuple[int, ...] = ()
    """The sorted IDs of the voting members."""
    learners: tuple[int, ...] = ()
    """The sorted IDs of the members that receive the log but don't vote."""


class Snapshot(NamedTuple):
    """The metadata of a snapshot (Raft paper, section 7). The application stores and transfers the state itself."""

    index: int  # type: ignore[assignment]  # hides the method tuple.index, which is not used here
    """The index of the last entry that the snapshot covers."""
    term: int
    """The term of that entry."""
    conf_state: ConfState
    """The membership as of that entry."""


class ConfChangeType(IntEnum):
    """The kind of a membership change."""

    ADD_VOTER = 0
    """Add a voter, or promote a learner."""
    REMOVE = 1
    """Remove a member."""
    UPDATE = 2
    """Change only the application's data about a member."""
    ADD_LEARNER = 3
    """Add a non-voting member."""


class ConfChange(NamedTuple):
    """A membership change that affects one member (Raft thesis, section 4.1)."""

    type: int
    """A `ConfChangeType`."""
    node_id: int
    """The ID of the affected member."""
    context: bytes = b""
    """Application data, which Raft ignores."""


class HardState(NamedTuple):
    """The state that must be on disk before a member votes or acknowledges entries (Raft paper, figure 2)."""

    term: int = 0
    """The current term."""
    vote: int = NONE
    """The candidate that this member voted for in this term, or `NONE`."""
    commit: int = 0
    """The highest index known to be committed."""


class MessageType(IntEnum):
    """The kind of a `Message`."""

    APP = 1
    """The leader replicates entries (AppendEntries)."""
    APP_RESP = 2
    """A follower acknowledges or rejects entries."""
    VOTE = 3
    """A candidate requests a vote (RequestVote)."""
    VOTE_RESP = 4
    """A member grants or refuses its vote."""
    PRE_VOTE = 5
    """A member asks whether it could win an election."""
    PRE_VOTE_RESP = 6
    """The response to `PRE_VOTE`."""
    HEARTBEAT = 7
    """The leader asserts its leadership."""
    HEARTBEAT_RESP = 8
    """The response to `HEARTBEAT`."""
    SNAP = 9
    """The leader sends a snapshot (InstallSnapshot)."""
    PROP = 10
    """A proposal for the leader."""
    READ_INDEX = 11
    """A follower asks the leader to confirm a linearizable read."""
    READ_INDEX_RESP = 12
    """The response to `READ_INDEX`."""
    TIMEOUT_NOW = 13
    """The leader tells its successor to start an election."""
    TRANSFER_LEADER = 14
    """A follower requests the leadership."""
    CALL = 15  # this one and the next are for the caller, and raft has no handler for them
    """An application-defined request."""
    CALL_RESP = 16
    """The response to `CALL`."""


COMMIT_ONLY: Final = b"commit"
"""The context of an APP that only tells a new commit index to a follower that has acknowledged all entries. It needs no
answer: if it gets lost, the next heartbeat has the index. Followers of releases before 0.7 answer anyway."""

RECEIPT: Final = b"receipt"
"""The context of a HEARTBEAT_RESP that a follower sends on its own, to report entries that it has received but not yet
saved. With asynchronous saves, the `index` of every HEARTBEAT_RESP is the first index that it does not report."""


class Message(NamedTuple):
    """A Raft message between two members. Which fields are used depends on `type`."""

    type: int
    """A `MessageType`."""
    to: int
    """The recipient's ID."""
    sender: int = NONE
    """The sender's ID."""
    term: int = 0
    """The term that the message belongs to."""
    log_term: int = 0
    """The term of the log entry that the message refers to."""
    index: int = 0  # type: ignore[assignment]
    """A log index, such as that of the entry before `entries`."""
    entries: tuple[Entry, ...] = ()
    """The entries to append or propose."""
    commit: int = 0
    """The commit index for the recipient."""
    reject: bool = False
    """Whether a response is a rejection."""
    reject_hint: int = 0
    """After a rejected append, the highest index at which the logs may match."""
    context: bytes = b""
    """Extra data, for example to match a read with its response."""
    snapshot: Snapshot | None = None
    """The snapshot metadata of a `SNAP` message."""
    stamp_ns: int = 0
    """Application data, which Raft ignores. `cluster` uses it to send the leader's time."""


class Role(IntEnum):
    """A member's current role in the Raft protocol."""

    FOLLOWER = 0
    """Receives entries from the leader."""
    PRE_CANDIDATE = 1
    """Checks whether it could win an election."""
    CANDIDATE = 2
    """Requests votes."""
    LEADER = 3
    """Accepts proposals and replicates the log."""


class SoftState(NamedTuple):
    """The volatile state of a member, which is informational and is not saved."""

    lead: int
    """The leader's ID, or `NONE`."""
    role: int
    """This member's `Role`."""


class ReadState(NamedTuple):
    """The result of a `read_index` call (Raft thesis, section 6.4)."""

    index: int  # type: ignore[assignment]  # hides the method tuple.index, which is not used here
    """Serve the read once this index is applied. 0 means that the request was dropped and must be retried."""
    context: bytes
    """The value that was passed to `read_index`."""


class Ready(NamedTuple):
    """A batch of work for the application: state to save, messages to send and entries to apply.

    The package's README lists the steps in order, and `cluster.ready.process_ready` implements them.
    """

    soft_state: SoftState | None
    """The new leader and role, or None if they are unchanged."""
    hard_state: HardState | None
    """The state to save, if any."""
    entries: tuple[Entry, ...]
    """The entries to save."""
    snapshot: Snapshot | None
    """A received snapshot to save and restore, if any."""
    committed_entries: tuple[Entry, ...]
    """The entries to apply, without waiting for the save. They are already on this member's disk or, with
    `RawNode.run_ahead`, at least on the disks of a majority."""
    messages: tuple[Message, ...]
    """The messages that can be sent immediately."""
    persisted_messages: tuple[Message, ...]
    """Votes and acknowledgements. Send them only after `hard_state`, `entries` and `snapshot` are saved."""
    read_states: tuple[ReadState, ...]
    """The results of `read_index` calls."""
    must_sync: bool
    """Whether the save requires an fsync."""
