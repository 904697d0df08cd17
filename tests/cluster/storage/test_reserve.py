"""The reserve never keeps a member from starting, and never outlasts a crash."""

import itertools

import pytest

from cluster.storage.free_space import RESERVE
from raft.messages import Entry, HardState
from tests.cluster.storage.storage_harness import WAL_DIR, DurableDriver
from tests.support.disk import PowerCut

MIB = 1 << 20


def with_a_reserve(driver):
    driver.storage.want_reserve(2 * MIB)
    driver.storage.prepare_room()
    assert driver.storage.free_space.reserved_bytes == 2 * MIB


def without_a_reserve(driver):
    driver.storage.want_reserve(0)
    driver.storage.prepare_room()
    assert not driver.storage.free_space.reserved_bytes


@pytest.mark.parametrize("is_power_cut", [False, True])
def test_a_member_starts_on_a_full_disk_after_a_crash_at_any_call_for_the_reserve(is_power_cut):
    left = 0
    for calls in itertools.count():
        driver = DurableDriver()
        driver.save(HardState(1, 1, 1), [Entry(1, 1)])
        driver.disk.crash_before = driver.disk.calls + calls
        try:
            with_a_reserve(driver)
            driver.disk.fsync_dir(WAL_DIR)  # as for a new file of the log
            without_a_reserve(driver)
        except PowerCut:
            driver.disk = driver.disk.power_cut(calls) if is_power_cut else driver.disk.clone()
        else:
            break
        left += driver.disk.exists(f"{WAL_DIR}/{RESERVE}")
        driver.disk.capacity = driver.disk.used
        driver.open()
        assert driver.storage.last_index == 1
        assert not driver.disk.exists(f"{WAL_DIR}/{RESERVE}")
    assert left
