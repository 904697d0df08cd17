"""Free memory goes back to the kernel, but a trim is no burden."""

import platform
from unittest.mock import Mock

import pytest

from etcdpy.server.process import free_memory
from etcdpy.server.process.free_memory import MAX_DATA_BYTES, PERIOD_SECONDS, REST_FACTOR, FreeMemory
from etcdpy.server.process.garbage import resident_bytes


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc has malloc_trim")
def test_free_blocks_between_used_ones_are_returned():
    clock = Mock(return_value=0.0)
    memory, blocks = FreeMemory(clock), [b"a" * (60_000 + number) for number in range(1000)]
    del blocks[::2]
    before, clock.return_value = resident_bytes(), PERIOD_SECONDS
    memory.check(resident_bytes)
    assert before - resident_bytes() > 20_000_000


def test_only_growth_causes_a_trim_and_a_slow_one_is_rare(monkeypatch):
    clock, size, trims = Mock(return_value=0.0), Mock(return_value=100e6), []
    monkeypatch.setattr(free_memory, "trim", lambda: trims.append(clock()))
    monkeypatch.setattr(free_memory, "time", Mock(thread_time=lambda: 0.0625 * len(trims)))
    memory = FreeMemory(clock)
    for clock.return_value in range(1000):
        size.return_value += 1e6 * (clock() >= 700)
        memory.check(size)
    assert trims[0] == PERIOD_SECONDS
    assert [trims[1] >= 700, trims[2] - trims[1]] == [True, 0.0625 * REST_FACTOR]


def test_a_member_with_a_large_store_is_not_paused_for_a_trim(monkeypatch):
    monkeypatch.setattr(free_memory, "trim", trim := Mock())
    clock, size = Mock(return_value=0.0), Mock(return_value=100e6)
    memory, clock.return_value = FreeMemory(clock), PERIOD_SECONDS
    memory.check(size, MAX_DATA_BYTES + 1)
    assert not trim.called
    memory.check(size, MAX_DATA_BYTES)
    assert trim.called
