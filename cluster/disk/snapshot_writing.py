"""Writes a state into a snapshot file, without a child process.

The event loop encodes a frozen state in short steps, and rests between them. A thread writes the result, and syncs it.
A state that can't be frozen is written in one step, because no command may change it meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from cluster.errors import without_frames
from cluster.process.runtime import Runtime
from cluster.state_machine import FrozenState
from cluster.storage.snapshot_files import Snapshotter
from cluster.storage.snapshot_format import SYNC_EVERY_BYTES, WrittenSnapshot, encoded
from raft.messages import Snapshot

STEP_SECONDS: Final = 0.001
REST_FACTOR: Final = 7
"""The event loop is free for this many times as long as a step has taken."""
MAX_REST_SECONDS: Final = 0.05


class DumpedState:
    """Writes the present state to an unfinished file, piece by piece, so that it needs no copy in memory. The event
    loop waits for that, but not for the fsync in `finish`. Raises what `dump` raises, except OSError."""

    def __init__(self, files: Snapshotter, snapshot: Snapshot, header: bytes, dump: Callable[[], Iterator[bytes]]):
        self._file: WrittenSnapshot | None = None
        self._failure: OSError | None = None
        try:
            self._file = files.create(snapshot)
            self._file.add_unsynced(encoded(snapshot, header, dump()))
        except OSError as failure:  # `finish` raises it, so that a checkpoint first creates a deleted directory again
            self.close()
            self._failure = without_frames(failure)  # they would keep a half-run `dump`, and any lock that it holds
        except BaseException:
            self.close()
            raise

    def finish(self) -> None:
        """Blocks. Raises OSError."""
        if self._file is None:
            raise self._failure or OSError("the snapshot was given up")
        self._file.finish()
        self._file = None

    def close(self) -> None:
        """Deletes the file, unless it is finished."""
        if self._file is not None:
            self._file.abort()
        self._file = self._failure = None


async def write_in_steps(
    files: Snapshotter,
    snapshot: Snapshot,
    header: bytes,
    state: FrozenState,
    runtime: Runtime,
    hurries: Callable[[], bool] = bool,
    on_written: Callable[[int], object] = int,
) -> None:
    """Raises OSError. Then there is no file, and neither after a cancellation. While `hurries`, it does not rest.
    `on_written` gets the size of each part."""
    opened: list[WrittenSnapshot] = []
    try:
        await runtime.in_thread(lambda: opened.append(files.create(snapshot)))
        await _fill(opened[0], encoded(snapshot, header, state.dump()), runtime, hurries, on_written)
    except GeneratorExit:  # the event loop has ended, and the next start deletes the file
        raise
    except BaseException:
        if opened:
            await runtime.in_thread(opened[0].abort)
        raise


async def _fill(
    file: WrittenSnapshot,
    content: Iterator[bytes],
    runtime: Runtime,
    hurries: Callable[[], bool],
    on_written: Callable[[int], object],
) -> None:
    pieces: list[bytes] = []
    size, begun = 0, runtime.monotonic()
    for piece in content:
        pieces.append(piece)
        size += len(piece)
        worked = runtime.monotonic() - begun
        if worked < STEP_SECONDS and size < SYNC_EVERY_BYTES:
            continue
        rest_ends = runtime.monotonic() + (0.0 if hurries() else min(REST_FACTOR * worked, MAX_REST_SECONDS))
        if size >= SYNC_EVERY_BYTES:
            await runtime.in_thread(partial(file.add, pieces))
            on_written(size)
            pieces, size = [], 0
        await runtime.sleep(max(rest_ends - runtime.monotonic(), 0.0))
        begun = runtime.monotonic()
    await runtime.in_thread(partial(file.add, pieces))
    await runtime.in_thread(file.finish)
