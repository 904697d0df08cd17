from __future__ import annotations

import asyncio
import contextlib
import errno
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.process.forked import ChildFailed, run_in_child
from cluster.storage.disk import RealDisk
from cluster.storage.snapshot_files import SnapshotName, Snapshotter
from cluster.storage.snapshot_format import CorruptSnapshot
from tests.cluster.storage.snapshot_example import DIR, PIECES, SNAPSHOT, at, path_of, written
from tests.support.disk import FakeDisk, PowerCut


def test_the_file_name_contains_term_and_index() -> None:
    disk, snapshotter = written()
    assert disk.paths() == ["/snap/0000000000000003-0000000000000014.snap"]
    assert snapshotter.names() == [SnapshotName(20, 3)]


def test_the_file_is_synced_before_its_final_name_and_the_directory_after_it() -> None:
    disk, _ = written()
    kinds = [line.split()[0] for line in disk.log]
    assert kinds[-3:] == ["fdatasync", "rename", "fsync_dir"]


def test_a_failed_snapshot_leaves_no_file() -> None:
    def failing() -> Iterator[bytes]:
        yield b"piece"
        raise RuntimeError

    disk = FakeDisk()
    with pytest.raises(RuntimeError):
        Snapshotter(disk, DIR).write(SNAPSHOT, b"", failing())
    assert disk.paths() == []
    assert disk.open_handles == 0


@pytest.mark.parametrize("call", ["pwrite", "fdatasync", "rename", "fsync_dir"])
def test_disk_errors_are_raised(call: str) -> None:
    disk = FakeDisk()
    disk.fail = lambda name, path: errno.ENOSPC if name == call else None
    with pytest.raises(OSError, match="No space"):
        Snapshotter(disk, DIR).write(SNAPSHOT, b"", PIECES)
    assert not any(path.endswith(".tmp") for path in disk.paths())
    assert disk.open_handles == 0


def test_a_large_snapshot_is_synced_in_portions() -> None:
    disk = FakeDisk()
    Snapshotter(disk, DIR).write(SNAPSHOT, b"", [bytes(1 << 18)] * 20)
    assert [line.split()[0] for line in disk.log].count("fdatasync") == 6


def test_a_missing_or_unreadable_file_counts_as_corrupt() -> None:
    disk, snapshotter = written()
    with pytest.raises(CorruptSnapshot, match="cannot be read"):
        snapshotter.open_reader(at(99))
    disk.fail = lambda call, path: errno.EIO if call == "pread" else None
    with pytest.raises(CorruptSnapshot, match="Input/output"):
        snapshotter.check(SnapshotName.of(SNAPSHOT))


def test_the_newest_snapshots_are_kept() -> None:
    _, snapshotter = written(at(1))
    for index in (2, 3, 4, 5, 6, 7, 9):
        snapshotter.write(at(index), b"", [])
    snapshotter.purge(at(7), keep=3)
    assert [name.index for name in snapshotter.names()] == [9, 7, 6, 5], "9 is not known to the log yet"
    snapshotter.purge(at(7), keep=0)
    assert [name.index for name in snapshotter.names()] == [9, 7], "a member can't start without the newest one"


def test_a_received_snapshot_is_an_exact_copy() -> None:
    _, sender = written()
    disk = FakeDisk()
    receiver = Snapshotter(disk, DIR)
    received = receiver.begin(SNAPSHOT)
    with sender.open(SNAPSHOT) as file:
        assert file.seek(0, 2) == file.tell() > 900
        file.seek(0)
        while piece := file.read(100):
            received.write(piece)
    received.commit()
    assert receiver.names() == [], "not before the log refers to it"
    receiver.accept(SNAPSHOT)
    assert receiver.check(SnapshotName.of(SNAPSHOT)).header == b"header"
    assert list(receiver.open_reader(SNAPSHOT).pieces()) == PIECES
    receiver.accept(SNAPSHOT)
    assert receiver.names() == [SnapshotName(20, 3)]


@pytest.mark.parametrize("damage", [b"", b"etcdpy snapshot\n", b"x" * 2000])
def test_invalid_data_is_not_accepted_as_a_snapshot(damage: bytes) -> None:
    disk = FakeDisk()
    received = Snapshotter(disk, DIR).begin(SNAPSHOT)
    received.write(damage)
    with pytest.raises(CorruptSnapshot):
        received.commit()
    received.abort()
    assert disk.paths() == []
    assert disk.open_handles == 0


def test_a_snapshot_other_than_the_announced_one_is_rejected() -> None:
    sender, _ = written()
    disk = FakeDisk()
    received = Snapshotter(disk, DIR).begin(at(21))
    received.write(sender.content(path_of(SNAPSHOT)))
    with pytest.raises(CorruptSnapshot):
        received.commit()


def test_an_open_snapshot_stays_readable_after_it_was_deleted() -> None:
    _, snapshotter = written()
    with snapshotter.open(SNAPSHOT) as file:
        snapshotter.write(at(30), b"", [])
        snapshotter.purge(at(30), keep=1)
        assert snapshotter.names() == [SnapshotName(30, 3)]
        snapshotter.write(at(31), b"", [b"another"])
        assert b"another" not in file.read()


def test_an_old_snapshot_file_is_overwritten() -> None:
    disk, snapshotter = written(at(1))
    snapshotter.write(at(2), b"", [])
    snapshotter.purge(at(2), keep=1)
    disk.log.clear()
    snapshotter.write(at(3), b"", [b"new"])
    assert not [call for call in disk.log if call.startswith(("create", "unlink"))]
    assert list(snapshotter.check(SnapshotName.of(at(3))).pieces()) == [b"new"], "the old one was longer"
    assert disk.paths() == [path_of(at(2)), path_of(at(3))]
    assert disk.open_handles == 0


def test_only_one_old_snapshot_is_kept_as_a_spare_file() -> None:
    disk, snapshotter = written(at(1))
    for index in (2, 3, 4):
        snapshotter.write(at(index), b"", [])
    snapshotter.purge(at(4), keep=1)
    snapshotter.purge(at(4), keep=1)
    assert disk.paths() == [path_of(at(1)) + ".spare", path_of(at(4))]


@pytest.mark.parametrize("call", ["reuse", "rename"])
def test_an_unusable_spare_file_is_replaced_by_a_new_file(call: str) -> None:
    disk, snapshotter = written(at(1))
    snapshotter.write(at(2), b"", [])
    snapshotter.purge(at(2), keep=1)
    disk.fail = lambda name, path: errno.EIO if name == call and (name == "reuse" or ".spare" in path) else None
    snapshotter.write(at(3), b"", [b"new"])
    assert list(snapshotter.check(SnapshotName.of(at(3))).pieces()) == [b"new"]


def test_a_shared_spare_file_that_cannot_be_deleted_keeps_its_content() -> None:
    disk, snapshotter = written(at(1))
    snapshotter.write(at(2), b"", [])
    snapshotter.purge(at(2), keep=1)
    before = disk.content(path_of(at(1)) + ".spare")
    disk.fail = lambda name, path: errno.EIO if name in ("reuse", "unlink") else None
    with pytest.raises(OSError, match="Input/output"):
        snapshotter.write(at(3), b"", [b"new"])
    (left,) = [path for path in disk.paths() if path.endswith(".tmp")]
    assert disk.content(left) == before


@pytest.mark.parametrize("crash_before", range(60))
def test_a_power_cut_while_a_spare_file_is_overwritten_does_no_damage(crash_before: int) -> None:
    disk, snapshotter = written(at(1))
    snapshotter.write(at(2), b"two", PIECES)
    disk.calls, disk.crash_before = 0, crash_before
    with contextlib.suppress(PowerCut):
        snapshotter.purge(at(2), keep=1)
        snapshotter.write(at(3), b"three", [b"3" * 700])
    after = Snapshotter(disk.power_cut(crash_before), DIR)
    newest = after.check(after.names()[0])
    assert (newest.snapshot.index, newest.header) in [(2, b"two"), (3, b"three")]
    for name in after.names():
        after.check(name)


def test_a_file_that_another_process_uses_is_not_overwritten(tmp_path: Path) -> None:
    disk, file, copy = RealDisk(), tmp_path / "file", tmp_path / "copy"
    file.write_bytes(b"content")
    disk.close(disk.reuse(str(file)))

    with file.open("rb"), pytest.raises(BlockingIOError):
        disk.reuse(str(file))
    copy.hardlink_to(file)
    with pytest.raises(BlockingIOError):
        disk.reuse(str(file))
    copy.unlink()
    disk.close(disk.reuse(str(file)))


def test_only_regular_files_are_overwritten(tmp_path: Path) -> None:
    target, link, pipe = tmp_path / "target", tmp_path / "link", tmp_path / "pipe"
    target.write_bytes(b"content")
    link.symlink_to(target)
    os.mkfifo(pipe)
    for path in (link, pipe):
        with pytest.raises(OSError, match=r"symbolic links|regular file"):
            RealDisk().reuse(str(path))


def test_other_files_are_not_used_as_spare_files() -> None:
    disk = FakeDisk()
    disk.put(f"{DIR}/notes.spare", b"precious")
    snapshotter = Snapshotter(disk, DIR)
    for index in (1, 2):
        snapshotter.write(at(index), b"", [])
    snapshotter.purge(at(2), keep=1)
    assert disk.paths() == [path_of(at(1)) + ".spare", path_of(at(2)), f"{DIR}/notes.spare"]
    assert disk.content(f"{DIR}/notes.spare") == b"precious"


def test_only_the_files_of_the_failed_child_process_are_deleted(tmp_path: Path) -> None:
    snapshotter = Snapshotter(RealDisk(), str(tmp_path))
    received = snapshotter.begin(at(30))

    def pieces() -> Iterator[bytes]:
        yield b"piece"
        os.kill(os.getpid(), 9)

    async def in_child() -> None:
        await run_in_child(lambda: snapshotter.write(SNAPSHOT, b"", pieces()))

    with pytest.raises(ChildFailed) as killed:
        asyncio.run(in_child())
    assert len(os.listdir(tmp_path)) == 2
    snapshotter.discard(killed.value.pid)
    (left,) = os.listdir(tmp_path)
    assert f".{os.getpid()}." in left
    received.abort()


def test_snapshots_that_another_program_renamed_get_their_names_back_if_they_are_whole(
    caplog: pytest.LogCaptureFixture,
) -> None:
    disk, snapshotter = written(at(1))
    for index in (2, 3, 4):
        snapshotter.write(at(index), b"", PIECES)
    for index in (1, 2, 3):
        disk.rename(path_of(at(index)), path_of(at(index)) + ".broken")
    disk.put(path_of(at(2)) + ".broken", disk.content(path_of(at(2)) + ".broken")[:-1])
    disk.put(path_of(at(3)) + ".broken", disk.content(path_of(at(4))))
    disk.put(path_of(at(4)) + ".broken", disk.content(path_of(at(4))))
    snapshotter.take_back()
    assert [name.index for name in snapshotter.names()] == [4, 1]
    assert len([path for path in disk.paths() if path.endswith(".broken")]) == 3
    assert "0000000000000003-0000000000000001.snap is undamaged" in caplog.text


def test_unfinished_files_are_deleted_at_the_start() -> None:
    disk, snapshotter = written()
    snapshotter.begin(at(30)).write(b"half")
    for name in ("x.snap.tmp", "y.snap.received"):
        disk.put(f"{DIR}/{name}", b"")
    disk.put(f"{DIR}/other", b"")
    snapshotter.clean()
    assert disk.paths() == [path_of(SNAPSHOT), f"{DIR}/other"]


def test_an_unfinished_file_may_disappear_during_the_cleanup() -> None:
    disk, snapshotter = written()
    disk.put(f"{DIR}/x.snap.tmp", b"")
    disk.fail = lambda name, path: errno.ENOENT if name == "unlink" else None
    snapshotter.clean()


@pytest.mark.parametrize("seed", range(5))
def test_after_a_power_cut_a_file_with_a_final_name_is_complete(seed: int) -> None:
    for point in range(20):
        disk, _ = written(at(10))
        disk.crash_before = disk.calls + point
        try:
            Snapshotter(disk, DIR).write(SNAPSHOT, b"header", PIECES)
            finished = True
        except PowerCut:
            finished = False
        after = disk.power_cut(seed * 100 + point)
        snapshotter = Snapshotter(after, DIR)
        snapshotter.clean()
        for name in snapshotter.names():
            snapshotter.check(name)
        assert SnapshotName(10, 3) in snapshotter.names()
        assert SnapshotName(20, 3) in snapshotter.names() or not finished


def test_an_accepted_snapshot_survives_a_power_cut_and_its_transfer_leaves_no_file_open() -> None:
    source, sender = written()
    disk = FakeDisk()
    receiver = Snapshotter(disk, DIR)
    received = receiver.begin(SNAPSHOT)
    with sender.open(SNAPSHOT) as file:
        received.write(file.read())
    received.commit()
    receiver.accept(SNAPSHOT)
    assert disk.is_durable(path_of(SNAPSHOT))
    assert source.open_handles == disk.open_handles == 0


def test_the_files_of_a_failed_child_process_are_found_among_snapshots() -> None:
    disk, snapshotter = written()
    complete = disk.paths()
    disk.put(f"{complete[0]}.4711.0.tmp", b"")
    snapshotter.discard(4711)
    assert disk.paths() == complete


def test_a_file_that_cannot_be_deleted_only_gives_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    disk, snapshotter = written()
    disk.put(f"{DIR}/{SnapshotName(1, 1)}", b"")
    disk.put(f"{DIR}/any.4711.0.tmp", b"")
    disk.fail = lambda call, path: errno.EIO
    snapshotter.discard(4711)
    snapshotter.purge(SNAPSHOT, keep=1)
    assert caplog.text.count("could not be deleted") == 2


def test_a_snapshot_that_was_set_aside_does_not_return_after_a_power_cut() -> None:
    disk, snapshotter = written()
    snapshotter.set_aside(SnapshotName.of(SNAPSHOT))
    assert disk.durable_paths() == [path_of(SNAPSHOT) + ".broken"]
