"""A probe finds a limit that the volume doesn't show, and leaves the log its space."""

import pytest

from cluster.storage.free_space import FreeSpace
from cluster.storage.space import Free
from tests.cluster.storage.storage_harness import SNAP_DIR, WAL_DIR
from tests.support.disk import FakeDisk

MIB = 1 << 20


def disk_of_a_member(capacity):
    disk = FakeDisk(capacity)
    disk.put(f"{WAL_DIR}/old", bytes(3 * MIB))
    disk.put(f"{SNAP_DIR}/old", bytes(2 * MIB))
    return disk


@pytest.mark.parametrize("change", [-100 * MIB, 0, 100 * MIB])
def test_a_limit_follows_the_members_files_whatever_the_volume_reports(change):
    """Others write and delete on a volume with disk quotas, and some network file systems report a constant."""
    disk = disk_of_a_member(6 * MIB)
    disk.free_bytes = lambda path: 1000 * MIB
    space = FreeSpace(disk, WAL_DIR, SNAP_DIR)
    space.probe(MIB, lambda: False)
    assert space.measure() == Free(MIB, MIB)
    disk.free_bytes = lambda path: 1000 * MIB + change
    disk.unlink(f"{WAL_DIR}/old")
    assert space.measure() == Free(4 * MIB, 4 * MIB)
    disk.free_bytes = lambda path: 2 * MIB
    assert space.measure() == Free(2 * MIB, 2 * MIB)


def test_a_volume_with_only_the_log_is_not_filled_with_the_size_of_a_snapshot():
    """The log goes on meanwhile, by a part of the free space that it had."""
    disk, free_during_probe = disk_of_a_member(45 * MIB), []
    status = disk.status
    disk.status = lambda path: status(path)._replace(device=int(path.startswith(WAL_DIR)))
    disk.fail = lambda call, path: free_during_probe.append(disk.free_bytes(path)) if WAL_DIR in path else None
    FreeSpace(disk, WAL_DIR, SNAP_DIR).probe(90 * MIB, lambda: False)
    assert 30 * MIB < min(free_during_probe) < 40 * MIB


def test_a_limit_that_was_raised_a_little_is_found_again():
    """Otherwise, the log would take the new space, too, and again leave none for a snapshot."""
    disk = disk_of_a_member(5 * MIB)
    disk.free_bytes = lambda path: 1000 * MIB
    space = FreeSpace(disk, WAL_DIR, SNAP_DIR)
    space.probe(MIB, lambda: False)
    disk.capacity += 16 * MIB
    space.probe(MIB, lambda: False)
    assert space.measure() == Free(16 * MIB, 16 * MIB)
