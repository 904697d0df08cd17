"""The limit for the size of all stores."""

from __future__ import annotations

import pytest

from etcdpy.quota import Quota


@pytest.mark.parametrize(("used", "more", "fits"), [(0, 999, True), (0, 1000, False), (999, 0, True), (1000, 0, False)])
def test_the_stores_stay_below_the_limit(used: int, more: int, fits: bool) -> None:
    assert Quota(lambda: used, 1000).has_space(more) == fits
