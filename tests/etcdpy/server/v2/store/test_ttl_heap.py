"""The heap of deadlines: it has the order of a sorted set, and a limited number of outdated entries."""

from __future__ import annotations

import random

from hypothesis import given, settings
from hypothesis import strategies as st

from etcdpy.server.v2.store.ttl_heap import Deadline, TtlHeap


def test_old_deadlines_do_not_accumulate() -> None:
    live: dict[str, Deadline] = {}
    heap = TtlHeap(lambda deadline: live.get(deadline[2]) == deadline)
    for step in range(40_000):
        path = f"/{step % 500}"
        live[path] = (10**9 - step, step, path)  # each deadline is earlier, so outdated entries never reach the top
        heap.push(live[path])
        assert len(heap) <= 4 * 1024
    assert heap.live() == sorted(live.values())
    assert heap.first() == min(live.values())


def test_many_deadlines_are_returned_in_order() -> None:
    dice = random.Random(5)
    live: dict[str, Deadline] = {}
    heap = TtlHeap(lambda deadline: live.get(deadline[2]) == deadline)
    for step in range(5000):
        path = f"/{dice.randrange(2000)}"
        live[path] = (dice.randrange(10**9), step, path)
        heap.push(live[path])
        if step % 10 == 0:
            earliest = min(live.values())
            assert heap.first() == earliest
            del live[earliest[2]]
    for deadline in sorted(live.values()):
        assert heap.first() == deadline
        del live[deadline[2]]
    assert heap.first() is None


@settings(max_examples=60)
@given(st.lists(st.tuples(st.integers(0, 40), st.integers(-3, 900)), max_size=60), st.integers(0, 2000))
def test_first_returns_the_earliest_live_deadline(changes: list[tuple[int, int]], ballast: int) -> None:
    live = {f"/b{i}": (1000 + i, i, f"/b{i}") for i in range(ballast)}
    heap = TtlHeap(lambda deadline: live.get(deadline[2]) == deadline)
    heap.load(live.values())
    for step, (name, deadline_ns) in enumerate(changes):
        path = f"/{name}"
        live.pop(path, None)
        if deadline_ns >= 0:
            live[path] = (deadline_ns, step, path)
            heap.push(live[path])
        until_ns = step * 20
        assert heap.first(until_ns) == min((d for d in live.values() if d[0] <= until_ns), default=None)
        assert heap.first() == min(live.values(), default=None)
    assert heap.live() == sorted(live.values())


def test_a_large_heap_lists_all_its_deadlines_and_loading_replaces_them() -> None:
    heap = TtlHeap(lambda deadline: True)
    deadlines = [(number, number, "/a") for number in range(1100)]
    for deadline in deadlines:
        heap.push(deadline)
    assert heap.live() == deadlines
    heap.load([deadlines[9], deadlines[7]])
    assert (heap.first(), len(heap)) == (deadlines[7], 2)


def test_live_deadlines_are_not_examined_again_and_again() -> None:
    examined: list[Deadline] = []

    def is_live(deadline: Deadline) -> bool:
        examined.append(deadline)
        return True

    heap, deadlines = TtlHeap(is_live), [(number, number, "/a") for number in range(10_000)]
    for deadline in deadlines:
        heap.push(deadline)
    assert len(examined) < 2 * len(deadlines)
    examined.clear()
    loaded = TtlHeap(is_live)
    loaded.load(deadlines[100:])
    for deadline in deadlines[:100]:
        loaded.push(deadline)
    assert examined == []


def test_no_single_push_examines_many_deadlines() -> None:
    examined: list[Deadline] = []

    def is_live(deadline: Deadline) -> bool:
        examined.append(deadline)
        return True

    heap = TtlHeap(is_live)
    for number in range(3000):
        examined.clear()
        heap.push((number, number, "/a"))
        assert len(examined) < 10
