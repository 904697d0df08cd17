"""Requests are counted once, as a success or as a failure."""

from __future__ import annotations

from typing import Any

import pytest

from cluster.state_machine import Position, UnknownCommand
from etcdpy.server.v2.commands import Command, CompareAndDelete, CompareAndSwap, Create, Delete, Get, Set, Sync, Update
from etcdpy.server.v2.errors import EtcdError
from etcdpy.server.v2.service import Service
from etcdpy.server.v2.store.store import Store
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
                results.append(service.read_now(asked))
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


def test_an_unknown_command_is_not_counted() -> None:
    store = Store()
    machine = FakeNode(store).state
    before = store.statistics()
    for command in (["/k", 1], ["/k", "v", 99], [], "text", [["/k"]], [True, "v", False, None, 1]):
        with pytest.raises(UnknownCommand):
            machine.apply([command], Position(1, 1, 0))
    assert store.statistics() == before


def test_the_ttls_of_a_restored_backup_stand_still_until_the_first_command() -> None:
    node = FakeNode(store := Store())
    service, results = Service(node, store), list[Any]()
    service.write(Set("/k", "", False, 10 * SECOND, False), lambda result: None)
    store.stop_ttls(node.time_ns)
    node.time_ns += 100 * SECOND
    results.append(service.read_now(Get("/k", False, False, False)))
    service.write(Sync(), lambda result: None)
    node.time_ns += 4 * SECOND
    results.append(service.read_now(Get("/k", False, False, False)))
    assert [result.node.ttl for result in results] == [10, 6]
