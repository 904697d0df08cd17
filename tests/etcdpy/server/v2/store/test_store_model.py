"""The store and a simple model of it give the same results, indexes, errors and watch events."""

from __future__ import annotations

from collections.abc import Callable
from itertools import product
from typing import Any

from etcdpy.server.v2.errors import EtcdError
from etcdpy.server.v2.store import snapshot
from etcdpy.server.v2.store.event import Event
from etcdpy.server.v2.store.store import DEADLINE_BYTES, NODE_BYTES, Store, text_bytes
from etcdpy.server.v2.store.watcher import Watcher
from tests.support.random_steps import lists, rule, run_random_steps
from tests.support.store_model import SECOND, Model, Refused, Wait, plain

CAPACITY = 12

# Few and related paths, so that operations and watches affect each other.
TREE = ["/a", "/a/b", "/a/b/c", "/a/_h", "/a/_h/x", "/ab", "/ab/b", "/_h", "/_h/b"]
paths = ["/", *TREE]
values = ["", "x", "y", "é\udcff"]
ttls = [None, None, 0, 1 * SECOND, 5 * SECOND, 7 * SECOND + 1]
flags = [False, True]
ages = range(-3, CAPACITY + 4)


def outcome(operation: Callable[..., Any], *args: Any) -> Any:
    """The result of the operation, or its error."""
    try:
        return operation(*args)
    except (EtcdError, Refused) as refused:
        return refused.args


def in_order(row: Any) -> tuple[Any, ...]:
    *own, nodes = row
    return (*own, nodes and tuple(sorted(map(in_order, nodes))))


class StoreMachine:
    def __init__(self) -> None:
        self.now = 1_700_000_000 * SECOND
        self.store = Store(history_capacity=CAPACITY)
        self.model = Model(CAPACITY)
        self.watches: list[tuple[Watcher, list[int], Wait]] = []

    @rule(made=lists(TREE, longest=9), watched=lists(list(product(paths, flags, flags)), longest=4))
    def begin_with_something(self, made: list[str], watched: list[tuple[str, bool, bool]]) -> None:
        for path in made:
            self.both("create", path, "y", False, False, None)
        for path, recursive, stream in watched:
            self.watch(path, recursive, stream, 0, True)

    def both(self, operation: str, *args: Any) -> None:
        expected = outcome(getattr(self.model, operation), *args, self.now)
        event = outcome(getattr(self.store, operation), *args, self.now)
        if not isinstance(event, Event):
            assert event == expected
            return
        assert plain(event) == expected
        assert event.index == event.store_index == self.model.index
        assert event.created == (expected[0] == "create" or (expected[0] == "set" and expected[2] is None))

    @rule(path=paths, value=values, dir=flags, ttl=ttls, refresh=flags)
    def set(self, path: str, value: str, dir: bool, ttl: int | None, refresh: bool) -> None:
        self.both("set", path, value, dir, ttl, refresh)

    @rule(path=paths, value=values)
    def plain_set(self, path: str, value: str) -> None:
        self.both("set", path, value, False, None, False)

    @rule(path=paths, value=values, dir=flags, unique=flags, ttl=ttls)
    def create(self, path: str, value: str, dir: bool, unique: bool, ttl: int | None) -> None:
        self.both("create", path, value, dir, unique, ttl)

    @rule(path=paths, value=values, ttl=ttls, refresh=flags)
    def update(self, path: str, value: str, ttl: int | None, refresh: bool) -> None:
        self.both("update", path, value, ttl, refresh)

    @rule(path=paths, prev=values, age=range(10), value=values, ttl=ttls, refresh=flags)
    def swap(self, path: str, prev: str, age: int, value: str, ttl: int | None, refresh: bool) -> None:
        self.both("compare_and_swap", path, prev, self.some_index(path, age), value, ttl, refresh)

    @rule(path=paths, dir=flags, recursive=flags)
    def delete(self, path: str, dir: bool, recursive: bool) -> None:
        self.both("delete", path, dir, recursive)

    @rule(path=paths, prev=values, age=range(10))
    def compare_and_delete(self, path: str, prev: str, age: int) -> None:
        self.both("compare_and_delete", path, prev, self.some_index(path, age))

    def some_index(self, path: str, choice: int) -> int:
        """Mostly no condition, or one that holds."""
        place = self.model.places.get(path)
        return 0 if choice < 4 else choice if choice < 6 or place is None else place.modified

    @rule(nanoseconds=[1, SECOND, 4 * SECOND])
    def wait_and_expire(self, nanoseconds: int) -> None:
        self.now += nanoseconds
        assert [plain(event) for event in self.store.expire(self.now)] == self.model.expire(self.now)

    @rule()
    def internal_event(self) -> None:
        self.store.record_internal_event()
        self.model.index += 1
        self.model.log[self.model.index] = None

    @rule(path=paths, recursive=flags, sorted=flags)
    def get(self, path: str, recursive: bool, sorted: bool) -> None:
        expected = outcome(self.model.get, path, recursive, self.now)
        event = outcome(self.store.get, path, recursive, sorted, self.now)
        if not isinstance(event, Event):
            assert event == expected
            return
        action, node, prev_node = plain(event)
        assert (action, node if sorted else in_order(node), prev_node) == expected
        assert event.store_index == self.model.index

    @rule(path=paths, recursive=flags, stream=flags, age=ages, from_now=flags)
    def watch(self, path: str, recursive: bool, stream: bool, age: int, from_now: bool) -> None:
        since = 0 if from_now else max(0, self.model.index - age)
        got: list[int] = []
        wait = outcome(self.model.watch, path, recursive, stream, since)
        watcher = outcome(
            self.store.watch, path, recursive, stream, since, lambda event: got.append(event.index), got.clear
        )
        if not isinstance(watcher, Watcher):
            assert watcher == wait
            return
        assert watcher.start_index == self.model.index
        watcher.resume()
        self.watches.append((watcher, got, wait))

    @rule(choice=range(60))
    def unwatch(self, choice: int) -> None:
        if not self.watches:
            return
        watcher, _, wait = self.watches.pop(choice % len(self.watches))
        self.store.unwatch(watcher)
        self.model.waits.remove(wait)

    @rule(choice=range(60))
    def pause_and_resume(self, choice: int) -> None:
        if not self.watches:
            return
        watcher, got, _ = self.watches[choice % len(self.watches)]
        watcher.pause()
        before = list(got)
        self.both("set", "/a/b", "x", False, None, False)
        assert got == before
        watcher.resume()

    @rule(luck=range(4))
    def restart(self, luck: int) -> None:
        """Continues with the state in a new process. There are no watches any more."""
        if luck:
            return
        before = b"".join(snapshot.dump(self.store))
        bytes_before = self.store.bytes
        self.store = Store(history_capacity=CAPACITY)
        snapshot.load(self.store, [before[at : at + 7] for at in range(0, len(before), 7)])
        assert b"".join(snapshot.dump(self.store)) == before
        assert self.store.bytes == bytes_before
        self.watches.clear()
        self.model.waits.clear()

    def check(self) -> None:
        self.watchers_got_what_they_should()
        self.bookkeeping_agrees()

    def watchers_got_what_they_should(self) -> None:
        for watcher, got, wait in self.watches:
            assert got == wait.got, (watcher.path, watcher.recursive)
            assert watcher.active != wait.over

    def bookkeeping_agrees(self) -> None:
        assert self.store.index == self.store.history.last_index == self.model.index
        assert self.store.hub.count == sum(watcher.active for watcher, _, _ in self.watches)
        places = [(path.rpartition("/")[2], place.value or "") for path, place in self.model.places.items()][1:]
        due = self.model.due()
        ttl_bytes = sum(DEADLINE_BYTES + text_bytes(path) for _, _, path in due)
        assert self.store.bytes == ttl_bytes + sum(NODE_BYTES + sum(map(text_bytes, texts)) for texts in places)
        assert self.store.next_deadline_ns() == (due[0][0] if due else None)
        assert self.store.deadlines.live() == due


def test_the_store_behaves_like_its_model() -> None:
    run_random_steps(StoreMachine, runs=400, length=60)
