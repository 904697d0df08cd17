"""A frozen state is written beside the member's other work, and a failure leaves no file."""

import asyncio
import errno
from itertools import repeat
from types import SimpleNamespace

import pytest

from cluster.disk.snapshot_writing import REST_FACTOR, STEP_SECONDS, write_in_steps
from cluster.process.runtime import real_runtime
from cluster.storage.disk import RealDisk
from cluster.storage.snapshot_files import SnapshotName, Snapshotter
from raft.messages import ConfState, Snapshot
from tests.support.waiting import until

SNAPSHOT = Snapshot(7, 2, ConfState((1,)))


def write(directory, pieces, disk=None, **runtime):
    files = Snapshotter(disk or RealDisk(), str(directory))
    real = real_runtime(asyncio.get_running_loop())
    return write_in_steps(files, SNAPSHOT, b"header", SimpleNamespace(dump=lambda: pieces), real._replace(**runtime))


def test_the_file_has_all_pieces_and_the_event_loop_rests_most_of_the_time(tmp_path):
    expected = [bytes([number]) * 300_000 if number % 5 else b"" for number in range(20)]
    clock, rests = [0.0], []

    def pieces():
        for piece in expected:
            clock[0] += 1.5 * STEP_SECONDS
            yield piece

    async def sleep(seconds):
        rests.append(seconds)

    async def scenario():
        await write(tmp_path, pieces(), monotonic=lambda: clock[0], sleep=sleep)

    asyncio.run(scenario())
    reader = Snapshotter(RealDisk(), str(tmp_path)).check(SnapshotName.of(SNAPSHOT))
    assert (reader.header, list(reader.pieces())) == (b"header", expected)
    assert rests == pytest.approx([REST_FACTOR * 1.5 * STEP_SECONDS] * len(expected))


@pytest.mark.plain
def test_a_full_disk_leaves_no_file(tmp_path):
    class Full(RealDisk):
        def pwrite(self, handle, data, offset):
            raise OSError(errno.ENOSPC, "full")

    async def scenario():
        await write(tmp_path, [b"state"], Full())

    with pytest.raises(OSError, match="full"):
        asyncio.run(scenario())
    assert not list(tmp_path.iterdir())


def test_a_cancelled_snapshot_leaves_no_file(tmp_path):
    async def scenario():
        writing = asyncio.create_task(write(tmp_path, repeat(b"state")))
        await until(lambda: list(tmp_path.iterdir()), "a temporary file")
        writing.cancel()
        await asyncio.wait([writing])

    asyncio.run(scenario())
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(("asked", "kept"), [((5,), 5), ((), 2)])
def test_only_two_large_snapshots_are_kept_unless_more_are_asked_for(tmp_path, asked, kept):
    files = Snapshotter(RealDisk(), str(tmp_path))
    for index in range(1, 8):
        with open(files.path(SnapshotName(index, 2)), "wb") as sparse:
            sparse.truncate(1 << 30)
    files.purge(SNAPSHOT, *asked)
    assert len(files.names()) == kept
