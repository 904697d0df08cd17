"""The store has exactly the entries that the registrar wants, also after its restart."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import replace
from itertools import islice
from unittest.mock import Mock

import pytest

from etcdpy.client import AsyncClient, Client, KeyNotFound, Node, Unavailable
from etcdpy.registry.containers.entries import Entries, Layout
from etcdpy.registry.containers.leftovers import claims_key
from etcdpy.registry.formats import Format
from etcdpy.registry.instance import CRITICAL, Instance
from etcdpy.testing import Cluster
from tests.support.simulated_time import in_simulated_time
from tests.support.waiting import until

A, B, C = (Instance("web", id, "10.0.0.1", 80) for id in "abc")
CLAIMS = claims_key("/registry", "daemon")


def stored(etcd: Client) -> dict[str, str | None]:
    return {node.key.removeprefix("/registry/web/"): node.value for node in etcd.get("/", recursive=True).files()}


def run(member: Cluster, scenario: Callable[[Entries], Awaitable[None]], *running: Instance, updates=True) -> None:
    """Starts a registrar with these instances. Unless the scenario closes it, it ends like a killed process."""

    async def main() -> None:
        async with member.async_client() as etcd:
            entries = Entries(etcd, Layout("/registry", ttl=600))
            entries.may_refresh.set()
            await entries.begin("daemon", running)
            if updates:
                await entries.update(running)
            await scenario(entries)
            for task in asyncio.all_tasks() - {asyncio.current_task()}:
                task.cancel()

    asyncio.run(main())


def test_entries_are_written_changed_removed_and_written_again(member: Cluster, etcd: Client) -> None:
    async def scenario(entries: Entries) -> None:
        await until(lambda: stored(etcd).keys() == {"a", "b", "c"})
        assert 500 < (etcd.get("/registry/web/a").ttl or 0) <= 600
        await entries.update([replace(A, port=81), replace(B, health=CRITICAL)])
        await until(lambda: stored(etcd) == {"a": "10.0.0.1:81"})
        await entries.update([B])
        await until(lambda: stored(etcd) == {"b": "10.0.0.1:80"})

    run(member, scenario, A, B, C)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_new_entry_is_written_before_the_old_one_goes(member, etcd, restarts):
    async def renames(entries):
        await until(lambda: stored(etcd).keys() == {"a"})
        if not restarts:
            await entries.update([B])
            await is_renamed(entries)

    async def is_renamed(_):
        await until(lambda: stored(etcd).keys() == {"b"})

    with etcd.watch("/registry/web", recursive=True, after=etcd.get("/").index, timeout=30) as events:
        run(member, renames, A)
        if restarts:
            run(member, is_renamed, B)
        changes = [(one.node.key[-1], one.node.value is not None) for one in islice(events, 3)]
    assert changes == [("a", True), ("b", True), ("a", False)]


def test_the_end_removes_the_claims_and_all_entries_except_those_left_to_their_ttl(
    member: Cluster, etcd: Client
) -> None:
    async def scenario(entries: Entries) -> None:
        await until(lambda: len(stored(etcd)) == 2)
        entries.leave([A])
        await entries.update([B])
        await entries.close()

    run(member, scenario, A, B)
    assert stored(etcd).keys() == {"a"}
    with pytest.raises(KeyNotFound):
        etcd.get(CLAIMS)


def test_the_next_registrar_removes_only_own_entries_of_ended_containers(member: Cluster, etcd: Client) -> None:
    async def is_killed(entries: Entries) -> None:
        assert "/registry/web/c" in (etcd.get(CLAIMS).value or ""), "the claims come before the entries"
        await until(lambda: len(stored(etcd)) == 3)

    async def goes_on(entries: Entries) -> None:
        assert stored(etcd) == {"a": "10.0.0.1:80", "c": "10.0.0.9:80"}
        await entries.close()

    run(member, is_killed, A, B, C)
    etcd.set("/registry/web/c", "10.0.0.9:80")
    run(member, goes_on, A)


@pytest.mark.parametrize("updates", [True, False])
@pytest.mark.parametrize("end", [lambda entries: entries.update([]), Entries.close], ids=["container", "registrar"])
def test_an_inherited_entry_is_removed_also_before_it_was_taken_over_unless_it_is_new(member, etcd, end, updates):
    async def ends_at_once(entries):
        etcd.set("/registry/web/b", "10.0.0.9:80")
        etcd.set("/registry/web/c", "10.0.0.1:80")  # as the next registrar does
        await end(entries)
        await until(lambda: "a" not in stored(etcd))
        await entries.close()

    run(member, lambda _: until(lambda: len(stored(etcd)) == 3), A, B, C)
    run(member, ends_at_once, A, B, C, updates=updates)
    assert stored(etcd) == {"b": "10.0.0.9:80", "c": "10.0.0.1:80"}


def test_an_inherited_entry_can_be_left_to_its_ttl_before_it_was_taken_over(member, etcd):
    async def leaves(entries):
        entries.leave([A])
        await entries.close()

    run(member, lambda _: until(lambda: len(stored(etcd)) == 2), A, B)
    run(member, leaves, A, B, updates=False)
    assert stored(etcd).keys() == {"a"}


def test_a_failing_removal_of_an_inherited_entry_is_reported_and_repeated(member, etcd, monkeypatch):
    async def scenario(entries):
        refusal = Unavailable("no member responds")
        with monkeypatch.context() as patch:
            patch.setattr(AsyncClient, "compare_and_delete", Mock(side_effect=refusal))
            await entries.update([])
            await until(lambda: entries.errors == [refusal])
        await until(lambda: not stored(etcd) and not entries.errors)

    run(member, lambda _: until(lambda: stored(etcd)), A)
    run(member, scenario, A, updates=False)


def test_an_entry_that_registrator_has_left_stays_only_while_its_container_runs(member: Cluster, etcd: Client) -> None:
    async def scenario(entries: Entries) -> None:
        await until(lambda: len(stored(etcd)) == 1)
        etcd.delete(CLAIMS)
        for name in ("running", "ended"):
            etcd.set(f"/registry/web/host:{name}:80", "10.0.0.1:80")
        await entries.remove_registrators("host")
        assert stored(etcd).keys() == {"host:running:80"}

    run(member, scenario, replace(A, id="host:running:80"))


class Store:
    """A client and its store without I/O, for simulated time. A write takes 0.1 s. Keys are shortened to their ends."""

    session = None

    def __init__(self, monkeypatch: pytest.MonkeyPatch, format: Format = Format.REGISTRATOR) -> None:
        self.values: dict[str, str] = {}
        self.writes = Counter[str]()
        self.failing = ""
        """A key whose writes fail."""
        monkeypatch.setattr("etcdpy.registry.containers.entries.Entry", self._entry)
        self.entries = Entries(Mock(wraps=self), Layout("/registry", format, ttl=600, refresh=10))
        self.entries.may_refresh.set()

    @property
    def claims(self) -> dict[str, str]:
        return {_end(key): place for key, place in json.loads(self.values["daemon"]).items()}

    async def begin(self, *wanted: Instance, daemon: str = "daemon") -> None:
        await self.entries.begin(daemon, wanted)
        await self.update(*wanted)

    async def update(self, *wanted: Instance) -> None:
        await self.entries.update(wanted)
        await asyncio.sleep(1)

    async def get(self, key: str, quorum: bool, recursive: bool = False) -> Node:
        if recursive:
            claims = (Node(key + name, value) for name, value in self.values.items() if name in ("daemon", "earlier"))
            return Node(key, dir=True, nodes=tuple(claims))
        if _end(key) not in self.values:
            raise KeyNotFound(key)
        return Node(key, self.values[_end(key)])

    async def compare_and_delete(self, key: str, previous_index: int) -> None:
        del self.values[_end(key)]

    async def run(self, entry: Mock) -> float:
        key, value = _end(entry.key), entry.value
        await asyncio.sleep(0.1)
        self.writes[key] += 1
        entry.error = ConnectionError() if key == self.failing else None
        if entry.error is None:
            self.values = {one: text for one, text in (self.values | {key: value}).items() if text is not None}
        return float(entry.seconds)

    def _entry(self, session: None, key: str, ttl: int, refresh: float | None, replaces: bool) -> Mock:
        entry = Mock(key=key, seconds=refresh or ttl / 3, is_taken=False, may_exist=True)
        entry.update.return_value = entry
        return entry


def _end(key: str) -> str:
    return key.rpartition("/")[2]


@pytest.mark.plain
def test_the_claims_have_the_present_address_of_each_key_until_it_is_removed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        store = Store(monkeypatch, Format.JSON)
        await store.begin(A, replace(B, health=CRITICAL))
        assert json.loads(store.values["b"])["health"] == CRITICAL
        await store.update(replace(A, port=81))
        assert store.claims == {"a": "10.0.0.1:81", "b": "10.0.0.1:80"}, "b was still there"
        await store.update(A)
        await store.update(C)
        assert store.claims.keys() == {"a", "c"}

    in_simulated_time(scenario())


@pytest.mark.plain
def test_a_daemon_with_a_new_id_gets_new_claims(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        store = Store(monkeypatch)
        await store.begin(A, daemon="earlier")
        await store.begin(A)
        assert store.claims.keys() == {"a"}

    in_simulated_time(scenario())


@pytest.mark.plain
def test_the_next_registrar_removes_the_plain_entry_of_a_sick_container(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        killed, store = Store(monkeypatch), Store(monkeypatch)
        await killed.begin(A, B)
        store.values = killed.values
        await store.begin(replace(A, health=CRITICAL), B)
        assert store.values.keys() == store.writes.keys() == {"daemon", "b"}

    in_simulated_time(scenario())


@pytest.mark.plain
def test_entries_are_refreshed_on_time_unless_they_shall_expire(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        store = Store(monkeypatch)
        await store.begin(A, B)
        store.entries.leave([B, C])
        await asyncio.sleep(25)
        assert (store.writes["a"], store.writes["b"]) == (3, 1)
        await store.update(A, B)
        store.entries.may_refresh.clear()
        await asyncio.sleep(25)
        assert (store.writes["a"], store.writes["b"]) == (3, 2)
        await store.entries.close()
        assert store.values == {}, "also without a daemon"

    caplog.set_level("INFO", "etcdpy.registry")
    in_simulated_time(scenario())
    for line in ("a: registered as 10.0.0.1:80", "b: left to its TTL", "a: removed"):
        assert f"/registry/web/{line}" in caplog.messages


@pytest.mark.plain
@pytest.mark.parametrize("failing", ["a", "daemon"])
def test_the_claims_stay_if_a_key_cannot_be_removed_in_time(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, failing: str
) -> None:
    async def scenario() -> None:
        store = Store(monkeypatch)
        await store.begin(A, B)
        store.failing = failing
        await asyncio.wait_for(store.entries.close(), 5)  # half of the time that `docker stop` allows
        assert store.values.keys() == {"daemon", failing}
        assert ("didn't remove all entries in time" in caplog.text) == (failing == "a")
        await asyncio.sleep(0.001)
        assert len(asyncio.all_tasks()) == 1, "no task goes on with a client that is about to be closed"

    in_simulated_time(scenario())
