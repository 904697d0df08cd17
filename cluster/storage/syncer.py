"""Runs blocking disk operations in a separate thread, so that the event loop never waits for an fsync.

There is a single queue, because the operations must run in their original order. `WorkerThread` is faster than an
executor: it needs one `SimpleQueue.put` for each operation, and one `call_soon_threadsafe` for its result. The most
frequent operation, appending to the log, is faster still: if the queue is empty, it goes directly to the `Flusher`.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable, Generator
from functools import partial
from queue import SimpleQueue
from time import perf_counter
from typing import Any, Protocol, TypeVar

from cluster.process.logs import get_logger
from cluster.storage.failures import DiskFull, StorageFailed

log = get_logger(__name__)

T = TypeVar("T")


class Write:
    """The data that a flush writes before its fsync. Without `must_sync`, the fsync is skipped.

    The disk thread sets `seconds` to the duration of both, so that a busy event loop doesn't look like a slow disk.
    It sets `has_failed` if the reported error is that of the write, which may be retried, unlike an fsync."""

    __slots__ = ("data", "has_failed", "must_sync", "offset", "seconds")

    def __init__(self, data: bytes, offset: int, must_sync: bool) -> None:
        self.data = data
        self.offset = offset
        self.must_sync = must_sync
        self.seconds = 0.0
        self.has_failed = False


class Flushable(Protocol):
    """A file with unsynced data. Its user calls `sync`, or syncs `handle` itself and then calls `synced`."""

    @property
    def handle(self) -> int: ...

    def sync(self) -> None:
        """Blocks. Raises StorageFailed."""

    def synced(self, error: OSError | None) -> None:
        """Reports the result of the flush. Raises StorageFailed or DiskFull if it failed."""


class FsyncThread(Protocol):
    """The interface of `flusher.Flusher`."""

    def begin_write(self, handle: int, write: Write, flushed: Callable[[OSError | None], object]) -> None: ...

    def close(self) -> None: ...


class Syncer(Protocol):
    """It may also offer `WorkerThread.append`."""

    def run(self, work: Callable[[], T]) -> Awaitable[T]:
        """Runs `work` after all earlier operations. The awaitable has its result or exception."""

    def defer(self, work: Callable[[], object]) -> None:
        """Runs `work` after all earlier operations, without a way to wait for it. `work` must not raise. May be called
        from within another operation."""

    def close(self) -> None:
        """Waits for all operations. No other method may be called afterwards."""


class Flush:
    """A running flush, and later its result."""

    def __init__(self, file: Flushable, future: asyncio.Future[None]) -> None:
        self.file = file
        self.future = future
        self.error: OSError | None = None
        self.failure: Exception | None = None


class WorkerThread:
    """A background thread that runs a member's blocking disk operations in order.

    `run`, `flush` and `append` need a running event loop. All calls must come from one thread, except `defer` within an
    operation.

    The worker and the flusher never run at the same time: `append` uses the flusher only if all operations have
    finished, and operations that arrive during a flush wait.
    """

    def __init__(self, name: str = "disk", flusher: FsyncThread | None = None) -> None:
        """Without `flusher`, the worker thread calls fsync, too."""
        self._flusher = flusher
        self._begin_write: Callable[..., None] | None = getattr(flusher, "begin_write", None)
        self._flush: Flush | None = None
        self._held_back: list[Callable[[], object]] = []
        self._unfinished = 0
        self._counting = threading.Lock()
        self._queue: SimpleQueue[Callable[[], object] | None] = SimpleQueue()
        self._worker = threading.Thread(target=self._work, name=name, daemon=True)
        self._worker.start()

    def run(self, work: Callable[[], T]) -> Awaitable[T]:
        """Queue `work`, and return an awaitable for its result."""
        loop = asyncio.get_running_loop()
        future: asyncio.Future[T] = loop.create_future()
        self.defer(lambda: _run_for(loop, future, work))
        return future

    def flush(self, file: Flushable) -> Awaitable[None]:
        """Sync a file to disk after all earlier operations. Await the result to wait for the sync."""
        return self.run(file.sync)

    def append(self, file: Flushable, write: Write) -> Awaitable[None]:
        """Write to a file and sync it, like `flush`. The file's `sync` method must perform `write` first."""
        if self._begin_write is None or self._unfinished:
            return self.run(partial(_sync_timed, file, write))
        loop = asyncio.get_running_loop()
        self._flush = flush = Flush(file, loop.create_future())
        self._begin_write(file.handle, write, partial(self._tell_flushed, loop, flush))
        return flush.future

    def _tell_flushed(self, loop: asyncio.AbstractEventLoop, flush: Flush, error: OSError | None) -> None:
        """Runs in the flusher's thread."""
        flush.error = error
        _tell(loop, self._resume, flush)

    def _resume(self, flush: Flush) -> None:
        self._settle(flush)
        _complete(flush.future, None, flush.failure)

    def _settle(self, flush: Flush) -> None:
        """Reports the result to the file before the next write to it. Called by the event loop, or by `close` if the
        loop is waiting there."""
        if self._flush is not flush:
            return
        try:
            flush.file.synced(flush.error)
        except (StorageFailed, DiskFull) as failure:
            flush.failure = failure
        self._flush = None
        held_back, self._held_back = self._held_back, []
        for work in held_back:
            self._put(work)

    def defer(self, work: Callable[[], object]) -> None:
        """Queue `work` without waiting for its result."""
        if self._flush is not None:
            self._held_back.append(work)
        else:
            self._put(work)

    def _put(self, work: Callable[[], object]) -> None:
        with self._counting:
            self._unfinished += 1
        self._queue.put(work)

    def close(self) -> None:
        """Finish the queued operations, and stop the thread."""
        if self._flusher is not None:
            self._flusher.close()
        if self._flush is not None:
            self._settle(self._flush)
        self._queue.put(None)
        self._worker.join()

    def _work(self) -> None:
        while (work := self._queue.get()) is not None:
            try:
                work()
            except Exception:  # only deferred work can raise here; without this thread, all saves would wait forever
                log.exception("deferred disk work failed")
            with self._counting:
                self._unfinished -= 1


def _sync_timed(file: Flushable, write: Write) -> None:
    begun = perf_counter()
    file.sync()
    write.seconds = perf_counter() - begun


def _run_for(loop: asyncio.AbstractEventLoop, future: asyncio.Future[T], work: Callable[[], T]) -> None:
    try:
        result = work()
    except BaseException as error:
        _tell(loop, _complete, future, None, error)
    else:
        _tell(loop, _complete, future, result, None)


def _tell(loop: asyncio.AbstractEventLoop, callback: Callable[..., None], *arguments: object) -> None:
    try:
        loop.call_soon_threadsafe(callback, *arguments)
    except RuntimeError:
        if not loop.is_closed():  # otherwise nothing is waiting for the result
            raise


def _complete(future: asyncio.Future[T], result: T, error: BaseException | None) -> None:
    if future.done():
        return
    if error is None:
        future.set_result(result)
    else:
        future.set_exception(error)


class InlineSyncer:
    """A `Syncer` without threads or event loop, for tests and the simulator. Its awaitables yield once before they do
    the work, so that a test can simulate a crash at this point.
    """

    def run(self, work: Callable[[], T]) -> Awaitable[T]:
        return _Inline(work)

    def defer(self, work: Callable[[], object]) -> None:
        work()

    def close(self) -> None:
        pass


class _Inline(Awaitable[T]):
    def __init__(self, work: Callable[[], T]) -> None:
        self._work = work

    def __await__(self) -> Generator[Any, None, T]:
        yield
        return self._work()
