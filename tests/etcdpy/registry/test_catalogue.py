"""The copy in memory follows the store, and tells its readers each change once."""

from __future__ import annotations

import weakref
from dataclasses import replace

from etcdpy.client import Event, Node
from etcdpy.registry.catalogue import Catalogue, Change, Changes, read_instance
from etcdpy.registry.copy import Directory
from etcdpy.registry.instance import CRITICAL, Instance

A = Instance("web", "a", "10.0.0.1", 80)
B = Instance("web", "b", "10.0.0.2", 80)


class Followed(Catalogue):
    """The view, together with its directory."""

    def __init__(self, prefix: str) -> None:
        super().__init__()
        self._directory = Directory(prefix, read_instance)

    def replace(self, key: str, node: Node | None) -> None:
        self._directory.replace(key, node)
        self._directory.load_into(self)

    def apply(self, event: Event) -> None:
        self._directory.apply(event)
        self._directory.load_into(self)


def file(key: str, value: str) -> Node:
    return Node(key, value)


def directory(key: str, *nodes: Node) -> Node:
    return Node(key, dir=True, nodes=nodes)


def taken(changes: Changes) -> list[Change]:
    return list(iter(changes.next, None))


def two_instances() -> tuple[Followed, Changes]:
    catalogue = Followed("/services")
    web = directory("/services/web", file("/services/web/a", "10.0.0.1:80"), file("/services/web/b", "10.0.0.2:80"))
    catalogue.replace("/services", directory("/services", web))
    changes = catalogue.changes()
    assert taken(changes) == [Change("added", A), Change("added", B)]
    return catalogue, changes


def test_a_whole_tree_is_compared_with_the_last_one() -> None:
    catalogue, changes = two_instances()
    web = directory("/services/web", file("/services/web/b", "10.0.0.9:80"))
    catalogue.replace("/services", directory("/services", web))
    assert taken(changes) == [Change("removed", A), Change("changed", Instance("web", "b", "10.0.0.9", 80))]


def test_an_event_changes_one_instance() -> None:
    catalogue, changes = two_instances()
    catalogue.apply(Event("set", file("/services/web/a", "10.0.0.1:80")))
    assert taken(changes) == []
    catalogue.apply(Event("expire", Node("/services/web/a"), file("/services/web/a", "")))
    assert taken(changes) == [Change("removed", A)]
    assert catalogue.instances("web") == [B]


def test_an_instance_ends_when_its_value_becomes_unreadable() -> None:
    catalogue, changes = two_instances()
    catalogue.apply(Event("set", file("/services/web/a", "under construction")))
    assert taken(changes) == [Change("removed", A)]


def test_the_removal_of_a_directory_removes_all_instances_in_it() -> None:
    catalogue, changes = two_instances()
    catalogue.apply(Event("delete", directory("/services"), directory("/services")))
    assert taken(changes) == [Change("removed", A), Change("removed", B)]
    assert catalogue.names == []


def test_a_new_ttl_of_a_directory_removes_nothing() -> None:
    catalogue, changes = two_instances()
    catalogue.apply(Event("update", directory("/services/web"), directory("/services/web")))
    assert taken(changes) == []
    assert catalogue.instances("web") == [A, B]


def test_files_beside_the_services_are_ignored() -> None:
    catalogue = Followed("/services")
    catalogue.apply(Event("set", file("/services/web", "10.0.0.1:80")))
    assert catalogue.names == []


def test_a_slow_reader_gets_one_change_for_each_instance() -> None:
    catalogue, changes = two_instances()
    for port in range(1, 100):
        catalogue.apply(Event("set", file("/services/web/a", f"10.0.0.1:{port}")))
        catalogue.apply(Event("set", file("/services/web/c", f"10.0.0.3:{port}")))
    catalogue.apply(Event("delete", Node("/services/web/c")))
    assert taken(changes) == [Change("changed", replace(A, port=99))]


def test_for_a_reader_of_passing_instances_a_critical_one_is_removed() -> None:
    sick = replace(A, health=CRITICAL)
    changes = Changes(all=False)
    for instance in (sick, A, sick):
        changes.add("a", instance)
        found = taken(changes)
    assert found == [Change("removed", A)]
    changes.add("a", A)
    assert taken(changes) == [Change("added", A)]


def test_a_directory_is_replaced_without_a_neighbour_whose_name_begins_like_it() -> None:
    catalogue = Followed("/services/")
    for name in ("website", "web", "admin"):
        catalogue.apply(Event("set", file(f"/services/{name}/a", "10.0.0.1:80")))
    catalogue.replace("/services/web", None)
    assert catalogue.names == ["admin", "website"]
    catalogue.replace("/services/", None)
    assert catalogue.names == []


def test_the_removal_of_a_directory_in_a_service_removes_its_instances() -> None:
    catalogue, _ = two_instances()
    catalogue.apply(Event("set", file("/services/web/east/c", "10.0.0.3:80")))
    assert catalogue.names == ["web", "web/east"]
    catalogue.apply(Event("delete", directory("/services/web/east")))
    assert catalogue.names == ["web"]


def test_a_reader_of_all_instances_sees_one_become_critical() -> None:
    catalogue, changes = two_instances()
    catalogue.apply(Event("set", file("/services/web/a", '{"address": "10.0.0.1", "port": 80, "health": "critical"}')))
    assert taken(changes) == [Change("changed", replace(A, health=CRITICAL))]


def test_an_abandoned_reader_needs_no_memory() -> None:
    catalogue = Followed("/services")
    reader = weakref.ref(catalogue.changes())
    assert reader() is None
