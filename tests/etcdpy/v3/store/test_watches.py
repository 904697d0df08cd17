"""Which watchers a change wakes, and what an ended watch leaves. `test_store.py` tests the events."""

from __future__ import annotations

import tracemalloc
from unittest.mock import Mock

import pytest

from etcdpy.v3.commands import DeleteRange, Put
from etcdpy.v3.store.store import Store
from etcdpy.v3.store.watcher import Watcher

RANGES = [(b"a", b""), (b"a", b"b"), (b"a", b"c"), (b"\0", b"\0")]


@pytest.mark.parametrize(("key", "end"), RANGES)
def test_a_watcher_is_woken_once_for_the_events_that_it_wants(key: bytes, end: bytes) -> None:
    store, woken = Store(), Mock()
    store.watch(Watcher(key, end, 0, woken, no_put=True))
    store.put(Put(b"a"))
    woken.assert_not_called()
    for _ in range(2):
        store.delete_range(DeleteRange(b"a"))
        store.put(Put(b"a"))
    woken.assert_called_once()


@pytest.mark.parametrize(("key", "end"), RANGES)
def test_a_snapshot_wakes_every_kind_of_watcher(key: bytes, end: bytes) -> None:
    store, leader, woken = Store(), Store(), Mock()
    store.watch(watcher := Watcher(key, end, 0, woken))
    leader.put(Put(b"a"))
    store.restore(leader.keys)
    woken.assert_called_once()
    assert [event.record.key for event in store.read_events(watcher).events] == [b"a"]


def test_a_watcher_that_another_one_has_ended_is_not_woken() -> None:
    store, woken = Store(), Mock()
    ended = Watcher(b"a", b"", 0, woken)
    store.watch(Watcher(b"a", b"", 0, lambda: store.unwatch(ended)))
    store.watch(ended)
    store.put(Put(b"a"))
    woken.assert_not_called()


def test_ended_watches_leave_nothing_in_memory() -> None:
    store = Store()
    tracemalloc.start()
    try:
        for length in range(1000):
            for end in (b"", b"a" * length + b"b"):
                store.watch(watcher := Watcher(b"a" * (length + 1), end, 0, int))
                store.unwatch(watcher)
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used < 40_000
