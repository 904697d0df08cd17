"""The data types that raft exchanges with its caller.

All are immutable NamedTuples: fast to create, compared by value, and packed by msgpack as arrays. The names come from
the Raft paper and etcd. A member's id is an unsigned 64-bit number. It is never 0: `NONE` (0) means "no member".
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final, NamedTuple

NONE: Final = 0


class EntryType(IntEnum):
    NORMAL = 0
    CONF_CHANGE = 1


class Entry(NamedTuple):
    """An entry of the replicated log (Raft paper, section 5.3). Each new leader adds one with empty `data`."""

    term: int
    index: int  # type: ignore[assignment]  # hides the method tuple.index, which is not used here
    type: int = EntryType.NORMAL
    data: bytes = b""


class ConfState(NamedTuple):
    """The ids of the voters and of the learners, which receive the log but don't vote. Both tuples are sorted."""

    voters: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()


class Snapshot(NamedTuple):
    """The position of a snapshot in the log (section 7). The caller stores and sends the state itself."""

    index: int  # type: ignore[assignment]  # hides the method tuple.index, which is not used here
    term: int
    conf_state: ConfState


class ConfChangeType(IntEnum):
    ADD_VOTER = 0
    REMOVE = 1
    UPDATE = 2
    ADD_LEARNER = 3


class ConfChange(NamedTuple):
    """A change of one member (thesis, section 4.1). `context` is data for the caller, which raft ignores."""

    type: int
    node_id: int
    context: bytes = b""


class HardState(NamedTuple):
    """The state that must be on disk before this member votes or acknowledges entries (figure 2, "Persistent
    state")."""

    term: int = 0
    vote: int = NONE
    commit: int = 0


class MessageType(IntEnum):
    APP = 1
    APP_RESP = 2
    VOTE = 3
    VOTE_RESP = 4
    PRE_VOTE = 5
    PRE_VOTE_RESP = 6
    HEARTBEAT = 7
    HEARTBEAT_RESP = 8
    SNAP = 9
    PROP = 10
    READ_INDEX = 11
    READ_INDEX_RESP = 12
    TIMEOUT_NOW = 13
    TRANSFER_LEADER = 14
    CALL = 15  # this one and the next are for the caller, and raft has no handler for them
    CALL_RESP = 16


COMMIT_ONLY: Final = b"commit"
"""The context of an APP that only tells a new commit index to a follower that has acknowledged all entries. It needs no
answer: if it gets lost, the next heartbeat has the index. Followers of releases before 0.7 answer anyway."""

RECEIPT: Final = b"receipt"
"""The context of a HEARTBEAT_RESP that a follower sends on its own, to report entries that it has received but not yet
saved. With asynchronous saves, the `index` of every HEARTBEAT_RESP is the first index that it does not report."""


class Message(NamedTuple):
    """A message between two members; `sender` and `to` are their ids.

    `stamp_ns` is for the caller, and raft ignores it. (`cluster` uses it to send the leader's time.)
    """

    type: int
    to: int
    sender: int = NONE
    term: int = 0
    log_term: int = 0
    index: int = 0  # type: ignore[assignment]
    entries: tuple[Entry, ...] = ()
    commit: int = 0
    reject: bool = False
    reject_hint: int = 0
    context: bytes = b""
    snapshot: Snapshot | None = None
    stamp_ns: int = 0


class Role(IntEnum):
    FOLLOWER = 0
    PRE_CANDIDATE = 1
    CANDIDATE = 2
    LEADER = 3


class SoftState(NamedTuple):
    """The leader's id and this member's role, for information. They are not saved."""

    lead: int
    role: int


class ReadState(NamedTuple):
    """The result of a `read_index` call (thesis, section 6.4). The read with this `context` can be answered as soon as
    `index` is applied. Index 0 means that the request was dropped, and the caller must repeat it.
    """

    index: int  # type: ignore[assignment]  # hides the method tuple.index, which is not used here
    context: bytes


class Ready(NamedTuple):
    """The work that the caller must do, in the order of `cluster.ready.process_ready`.

    `messages` can be sent immediately. `persisted_messages` contain votes and acknowledgements. They must not be sent
    before `hard_state`, `entries` and `snapshot` are saved. `committed_entries` were already on this member's disk
    before this Ready, so the caller can apply them without waiting for the save. After `RawNode.run_ahead`, they may
    be only on the disks of a majority of other members.
    """

    soft_state: SoftState | None
    hard_state: HardState | None
    entries: tuple[Entry, ...]
    snapshot: Snapshot | None
    committed_entries: tuple[Entry, ...]
    messages: tuple[Message, ...]
    persisted_messages: tuple[Message, ...]
    read_states: tuple[ReadState, ...]
    must_sync: bool
