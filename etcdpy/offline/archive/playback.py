"""Replays a span with `cluster.replay`, in steps that make at most one v3 revision: an entry can have many."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any

from cluster.codec import unpack_value
from cluster.members.cluster_version import ClusterVersion, ProgramTooOld, Version
from cluster.replay import replay
from cluster.state_machine import Position
from cluster.storage.failures import DataCorrupt
from cluster.storage.read_only_disk import ReadOnlyDisk
from cluster.storage.snapshot_format import SnapshotReader
from etcdpy import __version__
from etcdpy.etcd_snapshot.file import Progress
from etcdpy.member.commands import since
from etcdpy.member.state_machine import StateMachine
from etcdpy.offline.archive.folder import Base, Span
from etcdpy.offline.archive.segments import Record, records
from etcdpy.offline.snapshot_file import InvalidSnapshot, reported
from etcdpy.v2.store.store import Store
from etcdpy.v3.commands import Op
from etcdpy.v3.trimming import TRIMMED_AT_ONCE
from raft.messages import Entry


class Stop(Exception):
    """An observer ends the playback."""


class Playback:
    """Implements `cluster.state_machine.StateMachine` around `machine`. `time` is the wall clock of the state, and
    `stamp_ns` its cluster time. `steps` counts those that are applied."""

    def __init__(self, span: Span, base: Base, progress: Progress, store: Store | None = None) -> None:
        self.machine = StateMachine(store or Store())
        self.time = base.time
        self.stamp_ns = 0
        self.steps = 0
        self.after_load: Callable[[], None] = lambda: None
        self.after_step: Callable[[], None] = lambda: None
        self._span = span
        self._base = base
        self._progress = progress
        self._max_steps: int | None = None

    def run(self, *, until: int | None = None, steps: int | None = None) -> None:
        """Raises DataCorrupt, InvalidSnapshot, OSError."""
        self._max_steps = steps
        saved = SnapshotReader(ReadOnlyDisk(), str(self._base.path))
        self.stamp_ns = unpack_value(saved.header)[1]
        try:
            with suppress(Stop):
                replay(saved, self._entries(saved.snapshot.term, until), self, ClusterVersion(__version__, since))
        except ProgramTooOld as error:
            raise InvalidSnapshot(str(error)) from None

    def _entries(self, applied_term: int, until: int | None) -> Iterator[Entry]:
        for record in self._records():
            point, rows = record.point, record.rows()
            for index, (time, term, kind, data) in enumerate(rows, point.cursor.raft_index - len(rows) + 1):
                if index > self._base.raft_index and (until is None or time <= until):
                    self.time, applied_term = time, term
                    yield Entry(index=index, term=term, type=kind, data=data)
            if until is not None and point.time >= until:
                self.time = until
                if applied_term == point.cursor.term:  # otherwise, the cluster may have been down
                    self.stamp_ns = max(self.stamp_ns, (until - point.offset) * 1000)
                return
        self.time = self._span.last.time

    def _records(self) -> Iterator[Record]:
        """Up to the end that the survey has seen."""
        done = 0
        for path, _, last in self._span.segments:
            if last.cursor.raft_index < self._base.raft_index:
                continue
            for record in records(path):
                self._progress("Replaying the log", done := done + len(record.packed_rows), 0)
                yield record
                if record.point == last:
                    break
            else:
                raise DataCorrupt(str(path), 0, "the file has changed while it was read")

    def apply(self, rows: Sequence[Any], position: Position) -> list[Any]:
        self.stamp_ns, store = position.now_ns, self.machine.v3.store
        for row in rows:
            for step in _steps(row):
                if self.steps == self._max_steps:
                    self.time -= 1
                    raise Stop
                self.machine.apply([step], position)
                self.after_step()
                self.steps += 1
        while not store.is_trimmed(store.keys.compacted) and store.trim(TRIMMED_AT_ONCE):
            pass
        return [None] * len(rows)

    def load(self, pieces: Iterable[bytes]) -> None:
        self.machine.load(reported(pieces, "Reading the base of", self._base.path.stat().st_size, self._progress))
        self.after_load()

    def dump(self) -> Iterator[bytes]:
        return self.machine.dump()

    def membership_changed(self, position: Position) -> None:
        self.machine.membership_changed(position)

    def term_began(self, version: Version) -> None:
        self.machine.term_began(version)


def _steps(row: Any) -> list[Any]:
    """Each lease that expires has its own revision."""
    return [[[id], row[-1]] for id in row[0]] if row[-1] == Op.LEASE_EXPIRE and row[0] else [row]
