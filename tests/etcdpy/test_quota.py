"""The limit for the size of all stores, and its warnings."""

from __future__ import annotations

from typing import Any

import pytest

from etcdpy.quota import Quota
from etcdpy.v2.commands import (
    Command,
    Set,
)
from etcdpy.v2.service import Service
from etcdpy.v2.store.store import Store
from tests.support.http_fakes import FakeNode


def write(service: Service, command: Command) -> Any:
    results: list[Any] = []
    service.write(command, results.append)
    (result,) = results
    return result


def test_a_warning_comes_first(caplog: pytest.LogCaptureFixture) -> None:
    store = Store()
    service = Service(FakeNode(store), store, Quota(lambda: store.bytes, 1000))
    for number in range(2):
        write(service, Set(f"/{number}", "x" * 160, False, None, False))
    assert caplog.messages == []
    write(service, Set("/2", "", False, None, False))
    assert caplog.messages == ["the store is almost full"]
    for _ in range(2):
        write(service, Set("/3", "", False, None, False))
    assert caplog.messages == ["the store is almost full", "the store is full, and refuses writes"]
    assert caplog.records[0].fields == {"bytes": 802, "quota": 1000}  # type: ignore[attr-defined]


@pytest.mark.parametrize(("used", "more", "fits"), [(0, 999, True), (0, 1000, False), (999, 0, True), (1000, 0, False)])
def test_the_stores_stay_below_the_limit(used: int, more: int, fits: bool) -> None:
    assert Quota(lambda: used, 1000).has_space(more) == fits
