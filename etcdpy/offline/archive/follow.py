"""`snapshot follow`: keeps an archive current. A second thread takes later bases, and deletes old files."""

from __future__ import annotations

import fcntl
import shutil
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

from cluster.storage.disk import RealDisk
from cluster.storage.failures import DataCorrupt
from etcdpy.etcd_snapshot.file import Progress
from etcdpy.member.log_feed import COMPACTED, OTHER_HISTORY
from etcdpy.moments import SECOND, now, show
from etcdpy.offline.archive.feed import Batch, Feed, FeedError
from etcdpy.offline.archive.folder import BASE, LOCK, Survey, log_files, read_base, timelines
from etcdpy.offline.archive.retention import needs_base, prune
from etcdpy.offline.archive.wall_clock import WallClock, measure
from etcdpy.offline.archive.writer import Writer, create_segment
from etcdpy.offline.save import REFUSED, CannotSave
from etcdpy.offline.snapshot_file import InvalidSnapshot, no_progress

POLL_SECONDS: Final = 0.1
RETRY_SECONDS: Final = 0.25
IDLE_RECORD: Final = SECOND // 3
"""Without new entries, a record says this often that nothing has changed."""
SEGMENT_LENGTH: Final = 60 * SECOND
CLOCK_STEP: Final = 5 * SECOND

_NEW_TIMELINE: Final = "timeline.tmp"
_NEW_BASE: Final = "base.tmp"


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
        self._keep = keep
        self._segment_length = min(keep // 4, SEGMENT_LENGTH)
        self._tell = tell
        self._progress = progress
        self._clock = WallClock()
        self._writer: Writer | None = None
        self._state = ""
        self._stopped = threading.Event()

    def run(self) -> None:
        """Returns after a KeyboardInterrupt. Raises CannotSave, InvalidSnapshot, and OSError for an unusable folder."""
        with self._locked():
            threading.Thread(target=self._maintain, daemon=True).start()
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
            for leftover in folder.glob(f"{_NEW_BASE}*"):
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
            return RETRY_SECONDS
        except OSError as error:
            self._writer = None
            self._enter(f"Warning: cannot write to {self._folder}, retrying: {error.strerror or error}")
            return min(1 + 5 * (time.monotonic() - begun), 60)  # each base that doesn't fit costs a member time
        self._enter(f"Following {self._feeds[0].endpoint.url}")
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
                return self._append(writer, self._ask(partial(Feed.entries, after=writer.point.cursor)))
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

    def _ask(self, request: Callable[[Feed], Batch]) -> Batch:
        """The member that responds stays the first."""
        errors = []
        for _ in range(len(self._feeds)):
            try:
                return request(self._feeds[0])
            except FeedError as error:
                errors.append(error)
                self._feeds.rotate(-1)
        raise _NoMember(errors)

    def _append(self, writer: Writer, batch: Batch) -> bool:
        point, rows = self._clock.date(batch, writer.point)
        if rows or point.time - writer.point.time >= IDLE_RECORD:
            writer.append(point, rows)
            self.current_at = point.time
        return batch.is_current

    def _begin_timeline(self, gap: str) -> None:
        new = self._folder / _NEW_TIMELINE
        shutil.rmtree(new, ignore_errors=True)
        new.mkdir(0o700)
        base = self._ask(lambda feed: feed.save_base(new / _NEW_BASE, None, self._progress))
        _add_base(new / _NEW_BASE, new, base)
        create_segment(new, 1, point := measure(base))
        number = max((int(one.name.partition("-")[0]) for one in timelines(self._folder)), default=0) + 1
        name = time.strftime(f"{number:06}-%Y%m%dT%H%M%SZ", time.gmtime(point.time // SECOND))
        if self._writer is not None:
            self._writer.finish()
        self._writer, self._clock = None, WallClock()
        new.rename(self._folder / name)
        RealDisk().fsync_dir(str(self._folder))
        if gap:
            self.gaps += 1
            since = f" from {show(self.current_at)}" if self.current_at else ""
            self._tell(f"Warning: the backup has a gap{since} to {show(point.time)}: {gap}")
        self._tell(f"Saved a new base at revision {point.revision} in {self._folder / name}")

    def _finish(self) -> None:
        """Fetches the last entries. The interrupt may have come in the middle of a request or a write."""
        self._stopped.set()
        for feed in self._feeds:
            feed.close()
        shutil.rmtree(self._folder / _NEW_TIMELINE, ignore_errors=True)
        with suppress(OSError, DataCorrupt):
            if writer := self._resume():
                with suppress(FeedError):
                    writer.append(*self._clock.date(self._feeds[0].entries(writer.point.cursor), writer.point))
                self.current_at = writer.point.time
                writer.finish()
        self._feeds[0].close()
        if self.current_at:
            self._tell(f"Stopped. The backup reaches {show(self.current_at)}")

    def _maintain(self) -> None:
        seconds = min(1.0, self._segment_length / SECOND)
        while not self._stopped.wait(seconds):
            seconds = self._segment_length / SECOND
            for name, job in (("delete old files", self._prune), ("save a new base", self._renew_base)):
                try:
                    job()
                except (OSError, DataCorrupt, FeedError, InvalidSnapshot) as error:
                    self._tell(f"Warning: cannot {name}: {error}")

    def _prune(self) -> None:
        prune(Survey(self._folder, verifies=False), now() - self._keep)

    def _renew_base(self) -> None:
        writer, file = self._writer, self._folder / _NEW_BASE
        if writer is not None and needs_base(Survey(self._folder, verifies=False), self._keep):
            _add_base(file, writer.timeline, self._feeds[0].save_base(file, writer.point.cursor, no_progress))


def _add_base(file: Path, timeline: Path, base: Batch) -> None:
    path = timeline / f"{base.cursor.raft_index:020}{BASE}"
    with suppress(DataCorrupt):  # only a missing or damaged file is replaced
        read_base(path, verifies=True)
        file.unlink()
        return
    file.rename(path)
    RealDisk().fsync_dir(str(timeline))
