"""One file of the log: its name, and the space after its records."""

from __future__ import annotations

import errno

import pytest

from cluster.storage.failures import DiskFull
from cluster.storage.wal.segment import ROOM_STEP_BYTES, SegmentFile, SegmentName
from tests.support.disk import FakeDisk

PATH = "/wal/segment"


def test_only_a_final_name_is_that_of_a_segment() -> None:
    name = SegmentName(10, 255)
    assert SegmentName.parse("000000000000000a-00000000000000ff.wal") == name
    assert [SegmentName.parse(f"{name}{suffix}") for suffix in ("", ".tmp", ".torn-512")] == [name, None, None]


@pytest.mark.parametrize(("end", "steps"), [(ROOM_STEP_BYTES - 1, 1), (ROOM_STEP_BYTES, 2)])
def test_durable_space_extends_beyond_the_last_record(end: int, steps: int) -> None:
    disk = FakeDisk()
    SegmentFile.create(disk, PATH).reserve(end)
    disk.fsync_dir("/wal")
    assert len(disk.durable(PATH)) == steps * ROOM_STEP_BYTES


def test_a_step_that_a_full_disk_has_interrupted_does_not_count() -> None:
    disk = FakeDisk(capacity=ROOM_STEP_BYTES + 100)
    file = SegmentFile.create(disk, PATH)
    with pytest.raises(DiskFull):
        file.reserve(ROOM_STEP_BYTES)
    assert file.allocated == SegmentFile.open(disk, PATH).allocated == ROOM_STEP_BYTES


def test_opening_syncs_the_writes_of_an_earlier_process() -> None:
    disk = FakeDisk()
    disk.put(PATH, bytes(6))
    disk.pwrite(disk.open(PATH), b"record", 0)
    SegmentFile.open(disk, PATH)
    assert disk.durable(PATH) == b"record"


def test_a_complete_file_frees_its_space_if_it_can() -> None:
    disk = FakeDisk()
    disk.put(PATH, bytes(100))
    file = SegmentFile.open(disk, PATH)
    file.trim(10)
    disk.fail = lambda call, path: errno.EIO
    file.trim(5)
    assert disk.used == 10
