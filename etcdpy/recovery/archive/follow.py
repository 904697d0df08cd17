"""`snapshot follow`: keeps an archive current. A second thread takes later bases, and deletes old files."""

from __future__ import annotations

import fcntl
import secrets
import shutil
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

from cluster.storage.disk import RealDisk
from cluster.storage.failures import DataCorrupt
from etcdpy.recovery.archive.alarms import KnownAlarms, alarms_in_rows
from etcdpy.recovery.archive.bases import BASE, read_base, write_base
from etcdpy.recovery.archive.feed import UNUSABLE_BASE, Batch, Feed, FeedError, SavedBase
from etcdpy.recovery.archive.folder import LOCK, Survey, timelines
from etcdpy.recovery.archive.retention import needs_base, prune, segment_length
from etcdpy.recovery.archive.segments import CLOCK_STEP, End, Label
from etcdpy.recovery.archive.timeline import log_files
from etcdpy.recovery.archive.wall_clock import WallClock, measure
from etcdpy.recovery.archive.writer import Writer, create_segment
from etcdpy.recovery.moments import SECOND, now, show
from etcdpy.recovery.save import REFUSED, CannotSave
from etcdpy.recovery.snapshot_file import InvalidSnapshot, no_progress
from etcdpy.server.etcd_files.snapshot.file import Progress
from etcdpy.server.member.log_feed import COMPACTED, OTHER_HISTORY

POLL_SECONDS: Final = 0.1
RETRY_SECONDS: Final = 0.25
IDLE_RECORD: Final = SECOND // 3
"""Without new entries, a record says this often that nothing has changed."""
CLOCKS_APART: Final = 300 * SECOND
BASE_SECONDS: Final = 2.0
"""For so long, a new base waits for the log to reach it, and a stop for a new base."""

_NEW_TIMELINE: Final = "timeline.tmp"
_NEW_BASE: Final = "base.tmp"

Result = TypeVar("Result")


class _NoMember(Exception):
    def __init__(self, errors: list[FeedError]) -> None:
        super().__init__("; ".join(sorted(map(str, errors))))
        self.statuses = {error.status for error in errors}


class Follower:
    """`current_at` is the last time that can be restored, or 0. `gaps` counts the timelines that it had to end."""

    def __init__(
        self, folder: Path, feeds: Sequence[Feed], keep: int, tell: Callable[[str], object], progress: Progress
    ) -> None:
        self.current_at = 0
        self.gaps = 0
        self._folder = folder
        self._feeds = deque(feeds)
        self._feeds_for_bases = deque(feeds)  # after an alarm, another member than that for the log is the first
        self._keep = keep
        self._segment_length = segment_length(keep)
        self._tell = tell
        self._progress = progress
        self._clock = WallClock()
        self._writer: Writer | None = None
        self._state = ""
        self._are_clocks_apart = False
        self._stopped = threading.Event()
        self._maintenance = threading.Thread(target=self._maintain, daemon=True)
        self._wake_maintenance = threading.Event()
        self._last_alarms: dict[Path, int] = {}  # for a timeline, the last entry that has raised or disarmed CORRUPT
        self._known_alarms = KnownAlarms()
        self._searched: Path | None = None  # the timeline whose earlier log was searched for such entries

    def run(self) -> None:
        """Returns after a KeyboardInterrupt. Raises CannotSave, InvalidSnapshot, and OSError for an unusable folder."""
        with self._locked():
            self._maintenance.start()
            try:
                while True:
                    time.sleep(self._attempt())
            except KeyboardInterrupt:
                pass
            finally:
                self._finish()

    @contextmanager
    def _locked(self) -> Iterator[None]:
        folder = self._folder
        folder.mkdir(0o700, parents=True, exist_ok=True)
        if (folder / "member").is_dir() or timelines(folder) == [folder]:
            raise CannotSave(f"{folder} is a data directory or a part of a backup: choose another folder")
        RealDisk().fsync_dir(str(folder.parent))
        (folder / LOCK).touch(0o600)
        with (folder / LOCK).open("ab") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise CannotSave(f"{folder} is in use by another `snapshot follow`") from None
            for leftover in (*folder.glob(f"{_NEW_BASE}*"), *folder.glob(f"*/*{BASE}.*.part")):
                leftover.unlink()
            yield

    def _attempt(self) -> float:
        """Returns the seconds until the next one."""
        begun = time.monotonic()
        try:
            is_current = self._advance()
        except _NoMember as failure:
            if failure.statuses.intersection(REFUSED):
                raise CannotSave(str(failure)) from None
            if failure.statuses == {404}:
                raise CannotSave(f"{failure}. `snapshot follow` needs members with etcdpy 0.5 or later") from None
            self._enter(f"Warning: no member can be followed, retrying: {failure}")
            return _backoff(begun) if UNUSABLE_BASE in failure.statuses else RETRY_SECONDS
        except OSError as error:
            self._writer = None
            self._enter(f"Warning: cannot write to {self._folder}, retrying: {error.strerror or error}")
            return _backoff(begun)
        clocks = ". Warning: its clock differs from this machine's, which gives the backup its times"
        self._enter(f"Following {self._feeds[0].endpoint.url}{clocks if self._are_clocks_apart else ''}")
        return POLL_SECONDS if is_current else 0

    def _enter(self, state: str) -> None:
        if state != self._state:
            self._state = state
            self._tell(state)

    def _advance(self) -> bool:
        """Returns whether the archive is current."""
        try:
            writer = self._writer = self._writer or self._resume()
            if writer is None:
                gap = ""
            elif now() < writer.point.time - CLOCK_STEP:
                gap = "this machine's clock was set back"
            else:
                return self._append(writer, _ask(self._feeds, partial(Feed.entries, after=writer.point.cursor)))
        except DataCorrupt as damage:
            gap = str(damage)
        except _NoMember as failure:
            if OTHER_HISTORY in failure.statuses:
                gap = "the cluster has another history now, as after a restore"
            elif COMPACTED in failure.statuses:
                gap = "no member has the missed entries any more"
            else:
                raise
        self._begin_timeline(gap)
        return False

    def _resume(self) -> Writer | None:
        files = [file for timeline in timelines(self._folder)[-1:] for file in log_files(timeline)]
        if not files:
            return None
        writer = Writer(files[-1], self._segment_length)
        self.current_at = writer.point.time
        return writer

    def _append(self, writer: Writer, batch: Batch) -> bool:
        point, rows = self._clock.date(batch, writer.point)
        if rows or point.time - writer.point.time >= IDLE_RECORD:
            writer.append(point, rows)
            self.current_at = point.time
        for index, _ in alarms_in_rows(point, rows):
            self._last_alarms[writer.timeline] = index
            self._wake_maintenance.set()
        self._are_clocks_apart = abs(batch.head.wall_ns // 1000 - batch.received) > CLOCKS_APART
        return batch.is_current

    def _begin_timeline(self, gap: str) -> None:
        new = self._folder / _NEW_TIMELINE
        shutil.rmtree(new, ignore_errors=True)
        new.mkdir(0o700)
        base = _ask(self._feeds, lambda feed: feed.save_base(new / _NEW_BASE, None, self._progress))
        previous, point = self._writer, measure(base.batch)
        label = self._next_label(point.time)
        _add_base(base, new, label, point.time)
        create_segment(new, 1, label, point)
        number = max((int(one.name.partition("-")[0]) for one in timelines(self._folder)), default=0) + 1
        name = time.strftime(f"{number:06}-%Y%m%dT%H%M%SZ", time.gmtime(point.time // SECOND))
        self._writer, self._clock = None, WallClock()
        new.rename(self._folder / name)
        RealDisk().fsync_dir(str(self._folder))
        if gap:
            self.gaps += 1
            since = f" from {show(self.current_at)}" if self.current_at else ""
            self._tell(f"Warning: the backup has a gap{since} to {show(point.time)}: {gap}")
        self._tell(f"Saved a new base at revision {point.revision} in {self._folder / name}")
        if previous is not None:
            previous.finish(End.CONTINUED)

    def _next_label(self, begin: int) -> Label:
        """The writer knows where its timeline ends. Without one, the end may be damaged here, but whole in a copy.
        Even that copy ends before the new timeline begins."""
        readable = [one for one in Survey(self._folder, verifies=False).timelines if one.marks]
        parent = readable[-1].marks[-1].label if readable else Label()
        end = self._writer.point.time if self._writer else begin
        # A base may be later than the log's last record, and a clock may go back.
        parent_end = max([end, *(mark.time for one in readable[-1:] for mark in one.marks)])
        return Label(parent.archive or _random_id(), _random_id(), parent.timeline, parent_end)

    def _finish(self) -> None:
        """Fetches the last entries. The interrupt may have come in the middle of a request or a write."""
        self._stopped.set()
        self._wake_maintenance.set()
        self._maintenance.join(BASE_SECONDS)  # after an alarm, the restore may depend on the base that it is saving
        for feed in self._feeds:
            feed.close()
        shutil.rmtree(self._folder / _NEW_TIMELINE, ignore_errors=True)
        with suppress(OSError, DataCorrupt):
            if writer := self._resume():
                with suppress(FeedError):
                    writer.append(*self._clock.date(self._feeds[0].entries(writer.point.cursor), writer.point))
                self.current_at = writer.point.time
                writer.finish(End.STOPPED)
        self._feeds[0].close()
        if self.current_at:
            self._tell(f"Stopped. The backup reaches {show(self.current_at)}")

    def _maintain(self) -> None:
        seconds = min(1.0, self._segment_length / SECOND)
        warnings: dict[str, str] = {}
        while True:
            self._wake_maintenance.wait(seconds)
            self._wake_maintenance.clear()
            if self._stopped.is_set():
                return
            seconds = self._segment_length / SECOND
            for name, job in (("delete old files", self._prune), ("save a new base", self._renew_base)):
                begun, warning = time.monotonic(), ""
                try:
                    job()
                except (OSError, DataCorrupt, _NoMember, InvalidSnapshot) as error:
                    warning = f"Warning: cannot {name}: {error}"
                    if isinstance(error, _NoMember):
                        seconds = min(seconds, _backoff(begun))
                if warning and warning != warnings.get(name):
                    self._tell(warning)
                warnings[name] = warning

    def _prune(self) -> None:
        prune(Survey(self._folder, verifies=False), self._keep, self._known_alarms)

    def _renew_base(self) -> None:
        writer, file = self._writer, self._folder / _NEW_BASE
        if writer is None:
            return
        survey = Survey(self._folder, verifies=False)
        alarm_index = self._last_alarm(survey, writer.timeline)
        if not needs_base(survey, self._keep, alarm_index):
            return
        base = _ask(self._feeds_for_bases, lambda feed: feed.save_base(file, writer.point.cursor, no_progress))
        deadline = time.monotonic() + BASE_SECONDS  # a base beyond the log's end looks like a lost end
        while writer.point.cursor.raft_index < base.header.cursor.raft_index and time.monotonic() < deadline:
            if self._stopped.wait(POLL_SECONDS / 4):
                break
        _add_base(base, writer.timeline, writer.label, max(writer.point.time, measure(base.batch).time))
        if survey.reaches_end and survey.spans[-1].bases[-1].raft_index < alarm_index:
            self._tell(f"Saved a new base at revision {base.header.head.revision}, because of the alarm CORRUPT")

    def _last_alarm(self, survey: Survey, timeline: Path) -> int:
        """An earlier run may have ended between an alarm and its base."""
        if self._searched != timeline and survey.reaches_end:
            span = survey.spans[-1]
            if found := [index for index, _ in self._known_alarms.in_log(span.segments, span.bases[-1].raft_index)]:
                self._last_alarms.setdefault(span.timeline, found[-1])
            self._searched = timeline
        return self._last_alarms.get(timeline, 0)


def _ask(feeds: deque[Feed], request: Callable[[Feed], Result]) -> Result:
    """The member that responds stays the first."""
    errors = []
    for _ in range(len(feeds)):
        try:
            return request(feeds[0])
        except FeedError as error:
            errors.append(error)
            feeds.rotate(-1)
    raise _NoMember(errors)


def _backoff(begun: float) -> float:
    """The seconds to wait after an attempt that has failed. Each base that is of no use costs a member time."""
    return min(1 + 5 * (time.monotonic() - begun), 60)


def _random_id() -> int:
    return secrets.randbits(63) + 1


def _add_base(base: SavedBase, timeline: Path, label: Label, followed: int) -> None:
    path = timeline / f"{base.header.cursor.raft_index:020}{BASE}"
    try:
        read_base(path, verifies=True)
    except DataCorrupt:  # only a missing or damaged file is replaced
        write_base(base.file, path, base.header._replace(label=label, followed=followed))
    finally:
        base.file.unlink()
