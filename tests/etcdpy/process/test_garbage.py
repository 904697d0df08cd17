from __future__ import annotations

import gc
import weakref
from collections.abc import Iterator
from unittest.mock import Mock

import pytest

from etcdpy.process.garbage import FULL_COLLECTION_SECONDS, GarbageCollection

VISITED_AT_MOST = 15_000
"""Takes about 3 ms, in which the member answers no request."""


@pytest.fixture(autouse=True)
def collector() -> Iterator[None]:
    thresholds = gc.get_threshold()
    yield
    gc.set_threshold(*thresholds)
    gc.enable()


def test_no_collection_visits_many_objects_while_the_data_grows() -> None:
    GarbageCollection(lambda: 0.0)
    visited: list[int] = []

    def note(phase: str, info: dict[str, int]) -> None:
        if phase == "start":
            visited.append(sum(len(gc.get_objects(generation)) for generation in range(info["generation"] + 1)))

    gc.callbacks.append(note)
    try:
        data = [[number] for number in range(200_000)]
    finally:
        gc.callbacks.remove(note)
    assert len(data) == 200_000
    assert visited
    assert max(visited) <= VISITED_AT_MOST


def test_no_collection_visits_many_objects_after_the_data_was_overwritten() -> None:
    data = [[number] for number in range(100_000)]
    collection = GarbageCollection(lambda: 0.0)
    for number in range(len(data)):
        data[number] = [number]
        if number % 2000 == 0:
            collection.check()
    assert len(gc.get_objects(0)) + len(gc.get_objects(1)) <= VISITED_AT_MOST


def test_data_that_was_loaded_later_can_be_excluded() -> None:
    collection = GarbageCollection(lambda: 0.0)
    data = [[number] for number in range(200_000)]
    collection.exclude_present_objects()
    assert len(data) == 200_000
    assert len(gc.get_objects()) <= VISITED_AT_MOST


def test_the_collector_works_after_the_start() -> None:
    gc.disable()  # as `etcdpy.__main__` does
    GarbageCollection(lambda: 0.0)
    assert gc.isenabled()


class Node:
    """Refers to itself, so that only the garbage collector can free it."""

    def __init__(self) -> None:
        self.itself = self


def test_an_old_cycle_is_freed_at_the_next_full_collection() -> None:
    now = 0.0
    collection = GarbageCollection(lambda: now)
    node = Node()
    gc.collect(1)  # the node is in use, and so gets old: young collections no longer visit it
    freed = weakref.ref(node)
    del node
    gc.collect(1)
    assert freed() is not None
    now = FULL_COLLECTION_SECONDS
    collection.check()
    assert freed() is None


def test_a_full_collection_is_not_repeated_at_the_next_check(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 0.0
    monkeypatch.setattr(gc, "collect", collect := Mock())
    collection = GarbageCollection(lambda: now)
    now = FULL_COLLECTION_SECONDS
    collection.check()
    collection.check()
    assert collect.call_args.args in ((0,), (1,))


def test_the_loaded_data_is_left_out_of_all_collections_and_the_garbage_of_the_start_is_freed() -> None:
    gc.disable()
    data, cycle = [[1]], Mock()
    cycle.itself = cycle
    garbage = weakref.ref(cycle)
    del cycle
    GarbageCollection(lambda: 0.0)
    assert (garbage(), gc.get_referrers(data[0])) == (None, [])
