"""The limit for the size of all stores, and its warnings."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from etcdpy.server.process.memory_limit import MemoryLimit
from etcdpy.server.quota import Quota, warn_if_memory_is_short


def test_a_warning_comes_first(caplog: pytest.LogCaptureFixture) -> None:
    quota = Quota(iter((799, 802, 900, 1000, 1000)).__next__, 1000)
    assert (quota.has_space(), caplog.messages) == (True, [])
    assert [quota.has_space() for _ in range(4)] == [True, True, False, False]
    assert caplog.messages == ["the store is almost full", "the store is full, and refuses writes"]
    assert caplog.records[0].fields == {"bytes": 802, "quota": 1000}  # type: ignore[attr-defined]


@pytest.mark.parametrize(("used", "more", "fits"), [(0, 999, True), (0, 1000, False), (999, 0, True), (1000, 0, False)])
def test_the_stores_stay_below_the_limit(used: int, more: int, fits: bool) -> None:
    assert Quota(lambda: used, 1000).has_space(more) == fits


def test_the_first_warning_is_at_four_fifths(caplog: pytest.LogCaptureFixture) -> None:
    assert Quota(lambda: 800, 1000).has_space()
    assert caplog.messages == ["the store is almost full"]


def memory_warnings(caplog: pytest.LogCaptureFixture, quota: int, memory: int | None) -> list[tuple[str, object]]:
    caplog.clear()
    warn_if_memory_is_short(quota, None if memory is None else MemoryLimit(memory, Path("/memory.max")))
    return [(record.getMessage(), record.fields) for record in caplog.records]


def test_a_quota_that_does_not_fit_gives_both_figures_and_one_that_fits(caplog: pytest.LogCaptureFixture) -> None:
    ((message, fields),) = memory_warnings(caplog, 2 << 30, 1 << 30)
    assert fields == {
        "quota": 2 << 30,
        "memory_limit": 1 << 30,
        "memory_needed": 6592450944,
        "limit_from": "/memory.max",
    }
    fitting = int(message.partition("--quota-backend-bytes=")[2])
    assert not memory_warnings(caplog, fitting, 1 << 30)
    assert memory_warnings(caplog, fitting + 2, 1 << 30)
    assert not memory_warnings(caplog, 2 << 30, None)


def test_an_unlimited_quota_never_fits(caplog: pytest.LogCaptureFixture) -> None:
    ((_, fields),) = memory_warnings(caplog, sys.maxsize, 1 << 40)
    assert fields == {"quota": "unlimited", "memory_limit": 1 << 40, "limit_from": "/memory.max"}


@pytest.mark.parametrize("memory", [100_000_000, 150_000_001])
def test_no_quota_is_advised_that_would_mean_the_default_or_none(caplog: pytest.LogCaptureFixture, memory: int) -> None:
    ((message, _),) = memory_warnings(caplog, 1000, memory)
    assert message == "the quota does not fit in memory: give the member more memory"
