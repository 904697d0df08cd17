"""Replays a span with `cluster.recovery.replay`, in steps that make at most one v3 revision: an entry can have many."""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any

from cluster.codec import unpack_value
from cluster.committed_log import stamp_of
from cluster.members.cluster_version import ClusterVersion, ProgramTooOld, Version
from cluster.recovery.replay import replay
from cluster.state_machine import Position
from cluster.storage.failures import DataCorrupt
from cluster.storage.read_only_disk import ReadOnlyDisk
from cluster.storage.snapshot_format import SnapshotReader
from etcdpy import __version__
from etcdpy.recovery.archive.bases import read_base
from etcdpy.recovery.archive.segments import CLOCK_STEP, Point, Row
from etcdpy.recovery.archive.timeline import Base, Span
from etcdpy.recovery.moments import show
from etcdpy.recovery.snapshot_file import InvalidSnapshot, reported
from etcdpy.server.etcd_files.snapshot.file import Progress
from etcdpy.server.member.commands import since
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import Op
from etcdpy.server.v3.trimming import TRIMMED_AT_ONCE
from raft.messages import Entry


class Stop(Exception):
    """An observer ends the playback."""


class Playback:
    """Implements `cluster.state_machine.StateMachine` around `machine`. `time` is the wall clock of the state, and
    `stamp_ns` its cluster time. `steps` counts those that are applied. At a time `until`, the clock of `follow` was
    `clock_lead` ahead of that of the base's member.

    The replay is compared with what `follow` has recorded. `mismatch` describes the first difference, and
    `compared_revision` is the last recorded revision that it has passed."""

    def __init__(self, span: Span, base: Base, progress: Progress, store: Store | None = None) -> None:
        gc.collect()  # frees the state of an earlier playback, so that the memory needn't hold two
        self.machine = StateMachine(store or Store())
        self.time = base.time
        self.stamp_ns = 0
        self.steps = self.compared_revision = self.clock_lead = 0
        self.mismatch = ""
        self.after_load: Callable[[], None] = lambda: None
        self.after_step: Callable[[], None] = lambda: None
        self.span = span
        self._base = base
        self._progress = progress
        self._max_steps: int | None = None

    def run(self, *, until: int | None = None, steps: int | None = None, index: int | None = None) -> Playback:
        """Up to a time, a number of steps, or a Raft index. Raises DataCorrupt, InvalidSnapshot, OSError."""
        self._max_steps = steps
        read_base(self._base.path, verifies=True)  # the stores would report damage as a fault of their own format
        saved = SnapshotReader(ReadOnlyDisk(), str(self._base.path))
        self.stamp_ns = unpack_value(saved.header)[1]
        entries = self._entries(saved.snapshot.term, until, index)
        try:
            with suppress(Stop):
                replay(saved, entries, self, ClusterVersion(__version__, since))
        except ProgramTooOld as error:
            raise InvalidSnapshot(str(error)) from None
        return self

    def _entries(self, applied_term: int, until: int | None, last_index: int | None) -> Iterator[Entry]:
        applied, before = self._base.raft_index, None
        for point, rows in self._records():
            if before is not None and until is not None:
                _refuse_skipped_time(until, before, point)
            for index, (time, term, kind, data) in enumerate(rows, point.cursor.raft_index - len(rows) + 1):
                if applied == last_index:
                    return
                entry = Entry(index=index, term=term, type=kind, data=data)
                if index == self._base.raft_index:
                    self._compare_with_base(entry)
                elif index > self._base.raft_index and (until is None or time <= until):
                    self.time, applied, applied_term = time, index, term
                    yield entry
            if before is not None and applied == point.cursor.raft_index > self._base.raft_index:
                self._compare_revision(before, point)
            before = point
            if until is not None and point.time >= until:
                self.time, head = until, self._base.header.head
                self.clock_lead = point.offset - (head.wall_ns - head.cluster_ns) // 1000
                if applied_term == point.cursor.term:  # otherwise, the cluster may have been down
                    self.stamp_ns = max(self.stamp_ns, (until - point.offset) * 1000)
                return
        self.time = self.span.last.time

    def _compare_with_base(self, entry: Entry) -> None:
        cursor = self._base.header.cursor
        if entry.term != cursor.term or stamp_of(entry) not in (0, cursor.stamp_ns):
            self.mismatch = f"its entry {entry.index} is not that of the log"

    def _compare_revision(self, before: Point, point: Point) -> None:
        """A point repeats the previous revision if the member has told none, so only a new one is exact. During the
        alarm CORRUPT, it may be from the member that differs."""
        v3 = self.machine.v3
        if point.revision != before.revision and not v3.is_corrupt():
            self.compared_revision = point.revision
            if v3.store.revision != point.revision and not self.mismatch:
                self.mismatch = f"its replay has revision {v3.store.revision} where {point.revision} was recorded"

    def _records(self) -> Iterator[tuple[Point, list[Row]]]:
        """A checksum covers only its own record, so it doesn't show that another one is missing or repeated."""
        done = 0
        for segment in self.span.segments:
            index = segment.first.cursor.raft_index
            for record in segment.records() if segment.last.cursor.raft_index >= self._base.raft_index else ():
                self._progress("Replaying the log", done := done + len(record.packed_rows), 0)
                rows = record.rows()
                index += len(rows)
                if index != record.point.cursor.raft_index:
                    raise DataCorrupt(str(segment.path), record.end_offset, "entries are missing or repeated")
                yield record.point, rows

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

    def cluster_time_known(self, now_ns: int) -> None:
        self.machine.cluster_time_known(now_ns)

    def term_began(self, version: Version) -> None:
        self.machine.term_began(version)


def _refuse_skipped_time(until: int, before: Point, point: Point) -> None:
    """If the clock of `follow` jumps an hour ahead, the changes of the next hour get later times. That hour then looks
    like one without changes, and a restore to it would give an older state than the cluster had."""
    jump = point.offset - before.offset if point.cursor.term == before.cursor.term else 0
    end = min(before.time + jump, point.time)
    if jump > CLOCK_STEP and before.time < until < end:
        raise InvalidSnapshot(
            f"time {show(until)} is not in the backup, because the clock of `follow` has jumped over it. The nearest"
            f" that can be restored: {show(before.time)} and {show(end)}. `snapshot log` shows the changes with their"
            " recorded times"
        )


def _steps(row: Any) -> list[Any]:
    """Each lease that expires has its own revision."""
    return [[[id], row[-1]] for id in row[0]] if row[-1] == Op.LEASE_EXPIRE and row[0] else [row]
