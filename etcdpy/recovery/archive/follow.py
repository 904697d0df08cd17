"""`snapshot follow`: keeps an archive current. A second thread takes later bases, and deletes old files."""

from __future__ import annotations

import secrets
import shutil
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from cluster.storage.failures import DataCorrupt
from etcdpy.recovery.archive.alarms import KnownAlarms, alarms_in_rows
from etcdpy.recovery.archive.bases import BASE, read_base, rewrite_header
from etcdpy.recovery.archive.feed import UNUSABLE_BASE, Batch, Feed, FeedError, SavedBase
from etcdpy.recovery.archive.folder import Survey, timelines
from etcdpy.recovery.archive.retention import needs_base, prune, segment_length
from etcdpy.recovery.archive.segments import CLOCK_STEP, End, Label
from etcdpy.recovery.archive.timeline import Timeline, log_files
from etcdpy.recovery.archive.wall_clock import WallClock, measure
from etcdpy.recovery.archive.writer import Writer, create_segment
from etcdpy.recovery.folder_claim import Claim, claimed
from etcdpy.recovery.follow_endpoints import Endpoints, NoMember, Source, ask
from etcdpy.recovery.follow_progress import FollowProgress
from etcdpy.recovery.moments import SECOND, now, show
from etcdpy.recovery.save import CannotSave
from etcdpy.recovery.snapshot_file import InvalidSnapshot, no_progress
from etcdpy.server.etcd_files.snapshot.file import Progress

POLL_SECONDS: Final = 0.1
RETRY_SECONDS: Final = 0.25
IDLE_RECORD: Final = SECOND // 3
"""Without new entries, a record says this often that nothing has changed."""
BASE_SECONDS: Final = 2.0
"""For so long, the base after an alarm waits for the log to reach it, and a stop for a new base."""


class Follower:
    """`current_at` is the last time that can be restored, or 0. `gaps` counts the timelines that it had to end."""

    def __init__(
        self, folder: Path, feeds: Sequence[Feed], keep: int, tell: Callable[[str], object], progress: Progress
    ) -> None:
        self.current_at = 0
        self.gaps = self.histories = 0
        self.endpoints = Endpoints(feeds, tell)
        self._folder = folder
        self._claim: Claim
        self._refresh: Callable[[Claim], object] = lambda claim: None
        self._feeds_for_bases = deque(feeds)  # after an alarm, another member than that for the log is the first
        self._keep = keep
        self._segment_length = segment_length(keep)
        self._tell = tell
        self._progress = progress
        self._clock = WallClock()
        self._writer: Writer | None = None
        self._last: Timeline | None = None  # the newest readable one, as it was when the writer began
        self._states: dict[str, str] = {}
        self._stopped = threading.Event()
        self._maintenance = threading.Thread(target=self._maintain, daemon=True)
        self._wake_maintenance = threading.Event()
        self._known_alarms = KnownAlarms()

    def progress(self) -> FollowProgress:
        return FollowProgress(self.current_at, self.gaps, len(self.endpoints.foreign), self.histories)

    def use(self, urls: Sequence[str]) -> None:
        """Follow these endpoints from now on. Call it only from `refresh`."""
        if self.endpoints.use(urls):
            self._feeds_for_bases = deque(self.endpoints.feeds)

    def run(self, refresh: Callable[[Claim], object] = lambda claim: None) -> None:
        """Returns after a KeyboardInterrupt. Raises CannotSave, InvalidSnapshot, and OSError for an unusable folder.
        `refresh` runs before each request, and once more at the end."""
        self._refresh = refresh
        with claimed(self._folder) as self._claim:
            threading.Thread(target=self.endpoints.probe_until, args=[self._stopped], daemon=True).start()
            self._maintenance.start()
            try:
                while True:
                    time.sleep(self._attempt())
            except KeyboardInterrupt:
                refresh(self._claim)
            finally:
                self._finish()

    def _attempt(self) -> float:
        """Returns the seconds until the next one."""
        begun = time.monotonic()
        try:
            is_current = self._advance()
        except NoMember as failure:
            self.endpoints.raise_if_final(failure)
            self._enter(f"Warning: no member can be followed, retrying: {failure}")
            is_costly = failure.with_status(UNUSABLE_BASE) or (self._last and not self._writer)  # reads the files
            return _backoff(begun) if is_costly else RETRY_SECONDS
        except OSError as error:
            self._writer = None
            self._enter(f"Warning: cannot write to {self._folder}, retrying: {error.strerror or error}")
            return _backoff(begun)
        self._enter(f"Following {self.endpoints.feeds[0].endpoint.url}")
        return POLL_SECONDS if is_current else 0

    def _enter(self, state: str, job: str = "follow") -> None:
        if state and state != self._states.get(job):
            self._tell(state)
        self._states[job] = state

    def _advance(self) -> bool:
        """Returns whether the archive is current."""
        self._claim.verify()
        self._refresh(self._claim)
        gap = "its last log file is missing"
        if self._writer is None:
            found = (Timeline(path, verifies=False) for path in reversed(timelines(self._folder)))
            self._last = next((timeline for timeline in found if timeline.marks), None)
            try:
                self._writer = self._resume()
            except DataCorrupt as damage:
                gap = str(damage)
        if self._last is None:
            self._begin_timeline(self.endpoints.first_source(), Label())
            return False
        writer = self._writer
        label = writer.label if writer and writer.label.history else self._last.label
        cursor = writer.point.cursor if writer else self._last.marks[-1].cursor
        result = self.endpoints.entries(cursor, label.history)
        if isinstance(result, Batch):
            if writer and now() >= writer.point.time - CLOCK_STEP:
                return self._append(writer, result)
            gap = "this machine's clock was set back" if writer else gap
            result = Source(list(self.endpoints.feeds), label.history, gap, cursor=cursor)
        self._begin_timeline(result, label)
        return False

    def _resume(self) -> Writer | None:
        files = [file for timeline in timelines(self._folder)[-1:] for file in log_files(timeline)]
        if not files:
            return None
        writer = Writer(self._claim, files[-1], self._segment_length)
        self.current_at = writer.point.time
        return writer

    def _append(self, writer: Writer, batch: Batch) -> bool:
        if (history := self.endpoints.feeds[0].history) != writer.label.history:
            writer.set_history(history)
        point, rows = self._clock.date(batch, writer.point)
        if rows or point.time - writer.point.time >= IDLE_RECORD:
            writer.append(point, rows)
            self.current_at = point.time
        if any(alarms_in_rows(point, rows)):
            self._wake_maintenance.set()
        warning = "Warning: the member's clock differs from this machine's, which gives the backup its times"
        self._enter(warning if abs(batch.head.wall_ns // 1000 - measure(batch).time) > CLOCK_STEP else "", "clocks")
        return batch.is_current

    def _begin_timeline(self, source: Source, old: Label) -> None:
        previous, self._writer = self._writer, None  # from now on, no base is added to the old one
        new = self._claim.directory / "timeline"
        shutil.rmtree(new, ignore_errors=True)
        new.mkdir(0o700)
        arguments = new / "download", source.cursor, source.history, self._progress
        base = ask(deque(source.feeds), lambda feed: feed.save_base(*arguments))
        point, history, branch = measure(base.batch), base.header.label.history, old.branch
        if source.is_other_history:
            branch = _random_id() if old.history in (0, history) else 0
            self.endpoints.forget_foreign()
        label = Label(_random_id(), history, branch)
        self._add_base(base, new, label, point.time)
        create_segment(self._claim, new, 1, label, point)
        number = max((int(one.name.partition("-")[0]) for one in timelines(self._folder)), default=0) + 1
        name = time.strftime(f"{number:06}-%Y%m%dT%H%M%SZ", time.gmtime(point.time // SECOND))
        self._clock = WallClock()
        self._claim.publish(new, self._folder / name)
        self._wake_maintenance.set()
        if source.gap:
            self.gaps += 1
            since = f" from {show(self.current_at)}" if self.current_at else ""
            self._tell(f"Warning: the backup has a gap{since} to {show(point.time)}: {source.gap}")
        self._tell(f"Saved a new base at revision {point.revision} in {self._folder / name}")
        if previous is not None:
            previous.finish(End.STOPPED if source.is_other_history else End.CONTINUED)

    def _add_base(self, base: SavedBase, timeline: Path, label: Label, followed: int) -> None:
        path = timeline / f"{base.header.cursor.raft_index:020}{BASE}"
        try:
            read_base(path, verifies=True)
        except DataCorrupt:  # only a missing or damaged file is replaced
            rewrite_header(base.file, base.header._replace(label=label, followed=followed))
            self._claim.publish(base.file, path)
        finally:
            base.file.unlink(missing_ok=True)

    def _finish(self) -> None:
        """Fetches the last entries. The interrupt may have come in the middle of a request or a write."""
        self._stopped.set()
        self._wake_maintenance.set()
        self._maintenance.join(BASE_SECONDS)  # after an alarm, the restore may depend on the base that it is saving
        for feed in (feeds := self.endpoints.feeds):
            feed.close()
        with suppress(OSError, DataCorrupt, CannotSave), closing(feeds[0]):
            if writer := self._resume():
                with suppress(FeedError):
                    batch = feeds[0].entries(writer.point.cursor, writer.label.history)
                    writer.append(*self._clock.date(batch, writer.point))
                self.current_at = writer.point.time
                writer.finish(End.STOPPED)
        if self.current_at:
            self._tell(f"Stopped. The backup reaches {show(self.current_at)}")

    def _maintain(self) -> None:
        seconds = min(1.0, self._segment_length / SECOND)
        while True:
            self._wake_maintenance.wait(seconds)
            self._wake_maintenance.clear()
            if self._stopped.is_set():
                return
            seconds = self._segment_length / SECOND
            for name, job in (("delete old files", self._prune), ("save a new base", self._renew_base)):
                begun = time.monotonic()
                try:
                    job()
                    self._enter("", name)
                except (OSError, DataCorrupt, NoMember, InvalidSnapshot) as error:
                    self._enter(f"Warning: cannot {name}: {error}", name)
                    if isinstance(error, NoMember):
                        seconds = min(seconds, _backoff(begun))

    def _survey(self) -> Survey:
        """Without later subfolders, which somebody has copied here: they must not displace the present one."""
        survey, last = Survey(self._folder, verifies=False), self._last
        self.histories = len(survey.histories)
        self._known_alarms.keep_only(segment for one in survey.timelines for segment in one.segments)
        return survey.only([one for one in survey.timelines if last and one.path <= last.path])

    def _prune(self) -> None:
        prune(self._survey(), self._keep, self._known_alarms)

    def _renew_base(self) -> None:
        writer, file = self._writer, self._claim.directory / "download"
        if writer is None:
            return
        survey, history = self._survey(), writer.label.history
        follows_alarm = any(
            any(self._known_alarms.in_log(span.segments, span.bases[-1].raft_index)) for span in survey.spans[-1:]
        )
        if not (follows_alarm or needs_base(survey, self._keep)):
            return
        base = ask(self._feeds_for_bases, lambda feed: feed.save_base(file, writer.point.cursor, history, no_progress))
        # A base beyond the log's end looks like a lost end, and after a gap it would stay so. Only an alarm or a stop
        # is worth that.
        deadline = time.monotonic() + BASE_SECONDS
        while self._writer is writer and writer.point.cursor.raft_index < base.header.cursor.raft_index:
            if self._stopped.wait(POLL_SECONDS / 4) or (follows_alarm and time.monotonic() >= deadline):
                break
        if self._writer is not writer:
            file.unlink()
            return
        self._add_base(base, writer.timeline, writer.label, max(writer.point.time, measure(base.batch).time))
        if follows_alarm:
            self._tell(f"Saved a new base at revision {base.header.head.revision}, because of the alarm CORRUPT")


def _backoff(begun: float) -> float:
    """The seconds to wait after an attempt that has failed. Each base that is of no use costs a member time."""
    return min(1 + 5 * (time.monotonic() - begun), 60)


def _random_id() -> int:
    return secrets.randbits(63) + 1
