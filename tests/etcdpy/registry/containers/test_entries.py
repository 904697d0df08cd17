"""The store has exactly the entries that the registrar wants, also after its restart."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest

from etcdpy.client import Client, KeyNotFound
from etcdpy.registry.containers.entries import Entries, Layout
from etcdpy.registry.containers.leftovers import claims_key
from etcdpy.registry.instance import CRITICAL, Instance
from etcdpy.testing import Cluster
from tests.support.waiting import until

A, B, C = (Instance("web", id, "10.0.0.1", 80) for id in "abc")
CLAIMS = claims_key("/services", "daemon")


def stored(etcd: Client) -> dict[str, str | None]:
    return {node.key.removeprefix("/services/web/"): node.value for node in etcd.get("/", recursive=True).files()}


def run(member: Cluster, scenario: Callable[[Entries], Awaitable[None]], *running: Instance) -> None:
    """Starts a registrar with these instances. Unless the scenario closes it, it ends like a killed process."""

    async def main() -> None:
        async with member.async_client() as etcd:
            entries = Entries(etcd, Layout("/services", ttl=600))
            entries.may_refresh.set()
            await entries.begin("daemon", running)
            await entries.update(running)
            await scenario(entries)
            for task in asyncio.all_tasks() - {asyncio.current_task()}:
                task.cancel()

    asyncio.run(main())


def test_entries_are_written_changed_removed_and_written_again(member: Cluster, etcd: Client) -> None:
    async def scenario(entries: Entries) -> None:
        await until(lambda: stored(etcd).keys() == {"a", "b", "c"})
        assert 500 < (etcd.get("/services/web/a").ttl or 0) <= 600
        await entries.update([replace(A, port=81), replace(B, health=CRITICAL)])
        await until(lambda: stored(etcd) == {"a": "10.0.0.1:81"})
        await entries.update([B])
        await until(lambda: stored(etcd) == {"b": "10.0.0.1:80"})

    run(member, scenario, A, B, C)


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
        assert "/services/web/c" in (etcd.get(CLAIMS).value or ""), "the claims come before the entries"
        await until(lambda: len(stored(etcd)) == 3)

    async def goes_on(entries: Entries) -> None:
        assert stored(etcd) == {"a": "10.0.0.1:80", "c": "10.0.0.9:80"}
        await entries.close()

    run(member, is_killed, A, B, C)
    etcd.set("/services/web/c", "10.0.0.9:80")
    run(member, goes_on, A)
