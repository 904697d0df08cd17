"""The settings of a `RawNode`."""

from __future__ import annotations

from dataclasses import dataclass
from random import Random
from typing import Final

from raft.messages import NONE

MIB: Final = 1024 * 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """The settings of a `RawNode`. Invalid values raise `ValueError`.

    Durations are in ticks, and sizes in bytes of entry data.
    """

    id: int
    """This member's ID, which must not be 0."""
    random: Random
    """Randomizes election timeouts, so members must not share a seed."""
    applied: int = 0
    """The last index that the state machine has already applied."""
    election_ticks: int = 10
    """The minimum election timeout."""
    heartbeat_ticks: int = 1
    """The interval between the leader's heartbeats."""
    pre_vote: bool = True
    """Check that an election can be won before increasing the term."""
    check_quorum: bool = True
    """Make a leader step down when it loses contact with the majority."""
    max_entries_bytes_per_message: int = MIB
    """The size limit for a batch of entries in one message."""
    max_inflight_messages: int = 256
    """The limit on unacknowledged append messages per follower."""
    max_inflight_bytes: int = 32 * MIB
    """The limit on unacknowledged data per follower."""
    max_uncommitted_bytes: int = 64 * MIB
    """The amount of uncommitted data above which the leader drops proposals."""
    max_committed_bytes_per_ready: int = 8 * MIB
    """The size limit for `committed_entries` in one `Ready`."""
    max_waiting_reads: int = 4096
    """The number of pending reads above which new reads are dropped."""
    read_ticks: int = 0
    """How long a follower waits for the leader to confirm a read. It always waits at least an election timeout."""

    def __post_init__(self) -> None:
        if self.id == NONE:
            raise ValueError("id must not be 0")
        if self.applied < 0:
            raise ValueError("applied must not be negative")
        if not 0 < self.heartbeat_ticks < self.election_ticks:
            raise ValueError("election_ticks must be greater than heartbeat_ticks, and both positive")
        for name in _POSITIVE:
            if getattr(self, name) <= 0:
                raise ValueError(f"{name} must be positive")


_POSITIVE: Final = (
    "max_entries_bytes_per_message",
    "max_inflight_messages",
    "max_inflight_bytes",
    "max_uncommitted_bytes",
    "max_committed_bytes_per_ready",
    "max_waiting_reads",
)
