"""Requests are counted once, as a success or as a failure. Reads of a directory at the same time share their work."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

import pytest

from cluster.state_machine import Position, UnknownCommand
from etcdpy.v2.commands import Command, CompareAndDelete, CompareAndSwap, Create, Delete, Get, Set, Sync, Update
from etcdpy.v2.errors import EtcdError
from etcdpy.v2.service import Service
from etcdpy.v2.store.store import Store
from tests.support.http_fakes import FakeNode

SECOND = 10**9


def test_each_operation_counts_once() -> None:
    store = Store()
    node = FakeNode(store)
    service = Service(node, store)
    results: list[object] = []
    operations: list[tuple[Command | Get, Command | Get]] = [
        (Get("/", False, False, False), Get("/no", False, False, True)),
        (Set("/k", "v", False, None, False), Set("/", "v", False, None, False)),
        (Create("/c", "", False, False, None), Create("/k/x", "", False, False, None)),
        (Update("/k", "v", SECOND, False), Update("/no", "", None, False)),
        (CompareAndSwap("/k", "v", 0, "w", SECOND, False), CompareAndSwap("/", "v", 0, "w", None, False)),
        (Delete("/c", False, False), Delete("/", True, True)),
        (Set("/c", "v", False, None, False), CompareAndDelete("/c", "no", 0)),
        (CompareAndDelete("/c", "v", 0), CompareAndDelete("/", "", 0)),
    ]
    for both in operations:
        for asked in both:
            if isinstance(asked, Get):
                service.read(asked, results.append)
            else:
                service.write(asked, results.append)
    assert [isinstance(result, EtcdError) for result in results] == [False, True] * len(operations)
    node.time_ns += SECOND
    service.write(Sync(), results.append)
    store.watch("/", True, True, 0, lambda event: None, lambda: None)
    assert list(store.statistics().items()) == [
        ("getsSuccess", 1), ("getsFail", 1), ("setsSuccess", 2), ("setsFail", 1), ("deleteSuccess", 1),
        ("deleteFail", 1), ("updateSuccess", 1), ("updateFail", 1), ("createSuccess", 1), ("createFail", 1),
        ("compareAndSwapSuccess", 1), ("compareAndSwapFail", 1), ("compareAndDeleteSuccess", 1),
        ("compareAndDeleteFail", 2), ("expireCount", 1), ("watchers", 1),
    ]  # fmt: skip


class Rounds(FakeNode):
    """Quorum reads wait for `answer`, which ends all of them."""

    def __init__(self, store: Store) -> None:
        super().__init__(store)
        self._waiting: list[Callable[[Exception | None], None]] = []

    def read_index(self, done: Callable[[Exception | None], None]) -> None:
        self._waiting.append(done)

    def answer(self, failure: Exception | None = None) -> None:
        waiting, self._waiting = self._waiting, []
        for done in waiting:
            done(failure)


class TestReadsOfTheSameDirectory:
    LIST = Get("/d", True, True, True)

    @pytest.fixture(autouse=True)
    def _a_key(self) -> None:
        self.node = Rounds(store := Store())
        self.service = Service(self.node, store)
        self.results: list[Any] = []
        self.service.write(Set("/d/k", "v", False, 10 * SECOND, False), lambda result: None)

    def ask(self, *gets: Get) -> None:
        for get in gets:
            self.service.read(get, self.results.append)

    def test_at_the_same_time_share_one_answer(self) -> None:
        self.ask(*[self.LIST] * 3)
        self.node.answer()
        assert len(self.results) == 3
        assert len(set(map(id, self.results))) == 1
        assert self.service.store.statistics()["getsSuccess"] == 3

    def test_see_a_write_between_them(self) -> None:
        change = Set("/d/k", "new", False, None, False)
        self.ask(self.LIST)
        self.service.read(self.LIST, lambda result: self.service.write(change, lambda result: None))
        self.ask(self.LIST)
        self.node.answer()
        assert [result.node.nodes[0].value for result in self.results] == ["v", "new"]

    def test_see_the_ttl_at_their_time(self) -> None:
        self.ask(self.LIST)
        self.service.read(self.LIST, lambda result: self.ask(self.LIST))  # so that one always waits
        self.node.answer()
        self.node.time_ns += 5 * SECOND
        self.node.answer()
        assert [result.node.nodes[0].ttl for result in self.results] == [10, 5]

    def test_do_not_share_the_answer_to_another_question(self) -> None:
        self.ask(self.LIST, Get("/", True, True, True), Get("/no", True, True, True), self.LIST)
        self.node.answer()
        assert [getattr(result, "code", None) or result.node.key for result in self.results] == ["/d", "", 100, "/d"]

    def test_fail_without_a_leader(self) -> None:
        self.ask(self.LIST, self.LIST)
        self.node.answer(error := RuntimeError())
        self.ask(self.LIST)
        self.node.answer()
        assert self.results[:2] == [error, error]
        assert self.results[2].node.key == "/d"


def test_an_unknown_command_is_not_counted() -> None:
    store = Store()
    machine = FakeNode(store).state
    before = store.statistics()
    for command in (["/k", 1], ["/k", "v", 99], [], "text", [["/k"]], [True, "v", False, None, 1]):
        with pytest.raises(UnknownCommand):
            machine.apply([command], Position(1, 1, 0))
    assert store.statistics() == before


def test_a_sorted_listing_is_not_answered_with_an_unsorted_one() -> None:
    node = Rounds(store := Store())
    service, results = Service(node, store), list[Any]()
    for path in ("/b", "/a"):
        store.set(path, "", False, None, False, 0)
    for is_sorted in (False, True):
        service.read(Get("/", True, is_sorted, True), results.append)
    node.answer()
    assert [child.key for child in results[1].node.nodes] == ["/a", "/b"]


def test_the_ttls_of_a_restored_backup_stand_still_until_the_first_command() -> None:
    node = FakeNode(store := Store())
    service, results = Service(node, store), list[Any]()
    service.write(Set("/k", "", False, 10 * SECOND, False), lambda result: None)
    store.begin_again(node.time_ns)
    node.time_ns += 100 * SECOND
    service.read(Get("/k", False, False, False), results.append)
    service.write(Sync(), lambda result: None)
    node.time_ns += 4 * SECOND
    service.read(Get("/k", False, False, False), results.append)
    assert [result.node.ttl for result in results] == [10, 6]


def test_a_shared_listing_leaves_the_memory_when_no_read_waits() -> None:
    node = Rounds(store := Store())
    service, results, get = Service(node, store), list[Any](), Get("/", True, False, True)
    service.read(get, results.append)
    service.read(get, lambda result: service.read(get, lambda result: None))
    node.answer()
    node.answer(RuntimeError())
    results.append(object())
    listing_references, no_references = map(sys.getrefcount, results)
    assert listing_references == no_references


def test_a_listing_without_quorum_does_not_wait_for_the_cluster() -> None:
    results = list[Any]()
    Service(Rounds(store := Store()), store).read(Get("/", True, False, False), results.append)
    assert len(results) == 1


def test_readers_of_a_missing_directory_all_get_its_error() -> None:
    node = Rounds(store := Store())
    service, results = Service(node, store), list[Any]()
    for _ in range(2):
        service.read(Get("/no", True, True, True), results.append)
    node.answer()
    assert results == [EtcdError(100, "/no", 0)] * 2
