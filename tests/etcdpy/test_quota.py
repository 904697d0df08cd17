"""The limit for the size of all stores, and its warnings."""

from __future__ import annotations

import pytest

from etcdpy.quota import Quota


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
