"""Writes a frozen state into a snapshot file, while the member goes on working.

The event loop encodes the state in short steps, and rests between them. A thread writes the result, and syncs it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from cluster.runtime import Runtime
from cluster.state_machine import FrozenState
from cluster.storage.snapshot_files import Snapshotter
from cluster.storage.snapshot_format import SYNC_EVERY_BYTES, WrittenSnapshot, encoded
from raft.messages import Snapshot

STEP_SECONDS: Final = 0.001
REST_FACTOR: Final = 7
"""The event loop is free for this many times as long as a step has taken."""
MAX_REST_SECONDS: Final = 0.05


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
