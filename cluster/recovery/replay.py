"""Rebuilds a state from a snapshot and the log after it, without a running member."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple, Protocol

from cluster.applier import Applier, SavedState
from cluster.members.cluster_version import ClusterVersion
from cluster.members.membership import Membership
from cluster.proposals import Proposals
from cluster.state_machine import StateMachine
from raft.messages import ConfState, Entry, Snapshot

_BATCH_BYTES: Final = 4 << 20


class SavedSnapshot(SavedState, Protocol):
    @property
    def snapshot(self) -> Snapshot: ...


class Log(Protocol):
    def entries(self, lo: int, hi: int, max_bytes: int) -> Sequence[Entry]: ...


class Replayed(NamedTuple):
    """`applier` has the index, the time and the snapshot header of the state."""

    applier: Applier
    membership: Membership


def entries_after(saved: SavedSnapshot, log: Log, last_index: int) -> Iterator[Entry]:
    """Keeps only a few of them in memory. Raises DataCorrupt."""
    index = saved.snapshot.index + 1
    while index <= last_index:
        batch = log.entries(index, last_index + 1, _BATCH_BYTES)
        index += len(batch)
        yield from batch


def replay(
    saved: SavedSnapshot, entries: Iterable[Entry], state_machine: StateMachine, version: ClusterVersion
) -> Replayed:
    """Fills the state machine. All entries count as committed. Raises DataCorrupt and ProgramTooOld."""
    membership = Membership(0)
    applier = Applier(state_machine, membership, Proposals(), lambda change: ConfState(), lambda _: saved, version)
    applier.restore(saved.snapshot)
    for entry in entries:
        applier.apply([entry])
    return Replayed(applier, membership)
