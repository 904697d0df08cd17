"""A leader's information about another member's log, with flow control.

In the state PROBE, the leader sends one message at a time until it has found the common part of the logs. In REPLICATE,
it sends new entries before it has the acknowledgements of earlier ones, up to a limit. In SNAPSHOT, it sends no
entries. Invariant: `match < next`. Based on etcd-io/raft tracker/progress.go.
"""

from __future__ import annotations

from collections import deque
from enum import IntEnum
from typing import Final

MIN_WINDOW_BYTES: Final = 128 << 10
MAX_ROUND_TRIP_TICKS: Final = 5


class ProgressState(IntEnum):
    PROBE = 0
    REPLICATE = 1
    SNAPSHOT = 2


class Inflights:
    """The messages without an acknowledgement: the last index and the size of each, with the oldest first.

    Heartbeats and responses share a connection with the entries, so these must not pile up on a slow link. `window`
    is what the member has acknowledged in about the last round trip plus a tick. So entries queue for about that
    long on any link. On a fast one, the window doubles with each round trip, up to `max_bytes`.
    """

    __slots__ = ("_acknowledged", "_round_trip", "_timed", "bytes", "max_bytes", "max_messages", "sent", "window")

    def __init__(self, max_messages: int, max_bytes: int) -> None:
        self.max_messages = max_messages
        self.max_bytes = max_bytes
        self.bytes = 0
        self.window = min(MIN_WINDOW_BYTES, max_bytes)
        self.sent: deque[tuple[int, int]] = deque()
        self._acknowledged = [0]  # bytes in each of the last ticks
        self._round_trip = 0  # in whole ticks
        self._timed = -1  # the age of the oldest message, if it is small and had none before it

    @property
    def full(self) -> bool:
        return len(self.sent) >= self.max_messages or self.bytes >= self.window

    def add(self, last_index: int, size: int) -> None:
        if not self.sent and size <= MIN_WINDOW_BYTES:
            self._timed = 0
        self.sent.append((last_index, size))
        self.bytes += size

    def free_to(self, index: int) -> None:
        """Removes all messages up to `index`, because they have arrived."""
        sent = self.sent
        while sent and sent[0][0] <= index:
            size = sent.popleft()[1]
            self.bytes -= size
            self._acknowledged[-1] += size
            if self._timed >= 0:
                self._round_trip, self._timed = min(max(self._timed - 1, 0), MAX_ROUND_TRIP_TICKS), -1
        self._adapt()

    def tick(self) -> None:
        if self._timed >= 0:
            self._timed += 1
        self._acknowledged = [*self._acknowledged[-1 - self._round_trip :], 0]
        self._adapt()

    def _adapt(self) -> None:
        self.window = min(max(sum(self._acknowledged), MIN_WINDOW_BYTES), self.max_bytes)

    def clear(self) -> None:
        self.sent.clear()
        self.bytes = 0
        self._timed = -1


class Receipts:
    """A follower's side of flow control. Acknowledgements wait for the disk, so a slow disk would close the leader's
    window. A receipt reopens the window without promising durability.

    `index` is the last entry that is known to match the current leader's log."""

    __slots__ = ("_bytes", "_messages", "index")

    def __init__(self) -> None:
        self.index = self._bytes = self._messages = 0

    def add(self, size: int, max_messages: int) -> bool:
        """Count a message with entries. Returns whether a receipt is due: a quarter of the smallest window is used."""
        self._bytes += size
        self._messages += 1
        return 4 * self._bytes >= MIN_WINDOW_BYTES or 4 * self._messages >= max_messages

    def reported(self) -> None:
        self._bytes = self._messages = 0


class Progress:
    """`match` is the last index that the member has on disk, `next` the next one to send. `due` requests a message even
    without new entries. `sent_commit` is the last commit index sent to the member, `commit` the one that it has
    confirmed. `proposed` is the index of the last entry that the member has proposed. `is_checked` says that the
    answer to a heartbeat has made a message due in this tick."""

    __slots__ = (
        "commit",
        "due",
        "id",
        "inflights",
        "is_checked",
        "match",
        "next",
        "pending_snapshot",
        "probe_sent",
        "proposed",
        "recent_active",
        "sent_commit",
        "state",
    )

    def __init__(self, member: int, next_index: int, inflights: Inflights) -> None:
        self.id = member
        self.match = 0
        self.next = next_index
        self.state = ProgressState.PROBE
        self.inflights = inflights
        self.probe_sent = False
        self.pending_snapshot = 0
        self.recent_active = False
        self.sent_commit = 0
        self.commit = 0
        self.proposed = 0
        self.due = False
        self.is_checked = False

    @property
    def is_paused(self) -> bool:
        if self.state == ProgressState.REPLICATE:
            return self.inflights.full
        return self.probe_sent or self.state == ProgressState.SNAPSHOT

    def wants_append(self, last_index: int, commit: int, announce: bool) -> bool:
        """Whether the leader should send a message now. Without `announce`, a new commit index is a reason only if it
        covers an entry that the member has proposed. With a full window, a message that is due has no entries."""
        if self.due and self.state == ProgressState.REPLICATE:
            return True
        worth_sending = commit if announce else min(commit, self.proposed)
        return (self.due or self.next <= last_index or self.sent_commit < worth_sending) and not self.is_paused

    def sent_append(self, last_index: int, size: int, commit: int) -> None:
        """Records a sent message. `last_index` is that of its last entry, or `next - 1` for a message without
        entries."""
        self.due = False
        self.sent_commit = max(self.sent_commit, commit)
        if self.state == ProgressState.PROBE:
            self.probe_sent = True
        elif last_index >= self.next:
            self.next = last_index + 1
            self.inflights.add(last_index, size)

    def maybe_update(self, index: int) -> bool:
        """Records that the member has all entries up to `index`. Returns False if that was already known."""
        self.next = max(self.next, index + 1)
        if index <= self.match:
            return False
        self.match = index
        self.probe_sent = False
        return True

    def maybe_decrease(self, rejected: int, hint: int) -> bool:
        """Records that the member rejected a message after index `rejected`. The logs may be equal up to `hint`.
        Returns False for the answer to an old message, which changes nothing."""
        if self.state == ProgressState.REPLICATE:
            if rejected <= self.match:
                return False
            self.next = self.match + 1
            return True
        if self.state != ProgressState.PROBE or rejected != self.next - 1:
            return False
        self.next = max(min(rejected, hint + 1), self.match + 1)
        self.probe_sent = False
        return True

    def become_probe(self) -> None:
        """Sends one message at a time, beginning after the last entry that the member surely has."""
        self.next = max(self.match, self.pending_snapshot) + 1
        self._enter(ProgressState.PROBE)
        self.sent_commit = 0
        self.due = True

    def become_replicate(self) -> None:
        self.next = self.match + 1
        self._enter(ProgressState.REPLICATE)

    def become_snapshot(self, index: int) -> None:
        """Sends no entries while the member receives the snapshot at `index`."""
        self._enter(ProgressState.SNAPSHOT)
        self.pending_snapshot = index
        self.next = max(self.match, index) + 1

    def snapshot_failed(self) -> None:
        self.pending_snapshot = 0
        self.become_probe()

    def _enter(self, state: ProgressState) -> None:
        self.state = state
        self.probe_sent = False
        self.pending_snapshot = 0
        self.inflights.clear()
