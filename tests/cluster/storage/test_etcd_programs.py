from __future__ import annotations

import errno
from collections.abc import Callable

import pytest

from cluster.storage.etcd_programs import NOTE, keep_etcd_out
from cluster.storage.failures import DataCorrupt
from tests.cluster.storage.storage_harness import SNAP_DIR, WAL_DIR, DurableDriver
from tests.support.disk import FakeDisk

DATABASE, LAST_SNAPSHOT = f"{SNAP_DIR}/db", f"{SNAP_DIR}/not-for-etcd.snap"
README = f"{DATABASE}/README"


def crc32c(data: bytes) -> int:
    remainder = 0xFFFFFFFF
    for byte in data:
        remainder ^= byte
        for _ in range(8):
            remainder = remainder >> 1 ^ (0x82F63B78 if remainder & 1 else 0)
    return remainder ^ 0xFFFFFFFF


def varint(data: bytes) -> int:
    return sum((byte & 0x7F) << 7 * place for place, byte in enumerate(data))


def test_an_open_directory_has_the_files_that_stop_etcds_programs() -> None:
    disk = DurableDriver().disk
    assert b"etcdctl snapshot save" in disk.content(README)
    snapshot = disk.content(LAST_SNAPSHOT)
    assert max(disk.listdir(SNAP_DIR)) == "not-for-etcd.snap", "etcd's programs read the last one first"
    assert varint(snapshot[1:6]) == crc32c(snapshot[8:]), "and only a whole one keeps them from the others"
    assert snapshot[7] == len(snapshot) - 8


def test_they_are_durable() -> None:
    driver = DurableDriver()
    before = driver.disk.content(README), driver.disk.content(LAST_SNAPSHOT)
    for seed in range(4):
        after = driver.disk.power_cut(seed)
        assert (after.content(README), after.content(LAST_SNAPSHOT)) == before


def test_they_stay_as_they_are_at_later_starts() -> None:
    driver = DurableDriver()
    before = driver.disk.listdir(SNAP_DIR)
    driver.reopen()
    assert driver.disk.listdir(SNAP_DIR) == before


def test_the_database_of_an_etcd_that_was_started_by_mistake_is_kept_under_another_name() -> None:
    driver = DurableDriver()
    driver.disk.unlink(README)
    driver.disk.put(DATABASE, b"etcd's")
    driver.reopen()
    assert driver.disk.content(f"{DATABASE}.of-etcd-1") == b"etcd's"
    assert b"etcdctl snapshot save" in driver.disk.content(README)


def test_an_etcds_own_directory_gets_no_such_files() -> None:
    driver = DurableDriver()
    driver.storage.close()
    for path in (README, LAST_SNAPSHOT):
        driver.disk.unlink(path)
    driver.disk.put(f"{WAL_DIR}/{0:016x}-{1:016x}.wal", b"\4\0\0\0\0\0\0\x84\x08\4\x10\0\0\0\0\0" + bytes(100))
    before = driver.disk.paths()
    with pytest.raises(DataCorrupt, match="offset 0: written by etcd"):
        driver.open()
    assert driver.disk.paths() == before


def full(call: str, path: str) -> int | None:
    return errno.ENOSPC if call == "pwrite" else None


def no_descriptor_left(call: str, path: str) -> int | None:
    return errno.EMFILE if call in ("create", "open") else None


@pytest.mark.parametrize("fail", [full, no_descriptor_left])
def test_what_prevents_the_protection_does_not_prevent_a_start(
    fail: Callable[[str, str], int | None], caplog: pytest.LogCaptureFixture
) -> None:
    disk = FakeDisk()
    disk.fail = fail
    keep_etcd_out(disk, SNAP_DIR)
    assert "not protected from etcd's own programs" in caplog.text
    disk.fail = lambda call, path: None
    keep_etcd_out(disk, SNAP_DIR)
    assert [path for path in disk.paths() if not path.endswith(".tmp")] == [README, LAST_SNAPSHOT]


def test_the_note_of_an_older_release_becomes_the_directory() -> None:
    (disk := FakeDisk()).put(DATABASE, NOTE)
    keep_etcd_out(disk, SNAP_DIR)
    assert disk.paths() == [README, LAST_SNAPSHOT]
