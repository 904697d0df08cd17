"""A registrar removes what earlier ones have left behind, and nothing else."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpy.client import AsyncClient, Client, KeyNotFound, Node, PermissionDenied
from etcdpy.registry.containers.leftovers import claims_key, remove_claimed, remove_registrators
from etcdpy.testing import Cluster

PLACE = "10.0.0.1:80"
SKYDNS = '{"host":"10.0.0.1","port":80}'
CLAIMS = claims_key("/registry", "daemon")
OLD = "/registry/web/web.1:old:80"


class Lagging(AsyncClient):
    """A client of a member that has applied nothing yet. So only a read with a quorum finds a key."""

    def __init__(self, member: Cluster) -> None:
        super().__init__(member.endpoints)
        self.after: dict[str, Callable[[], object]] = {}
        """What another client does after this one has read the key."""

    async def get(self, key: str, *, quorum: bool = False, **options: Any) -> Node:
        try:
            if not quorum:
                raise KeyNotFound("not applied yet")
            return await super().get(key, quorum=True, **options)
        finally:
            self.after.pop(key, lambda: None)()

    def work(self, removal: Awaitable[None]) -> None:
        async def main() -> None:
            async with self:
                await removal

        asyncio.run(main())


def ids(etcd: Client) -> set[str]:
    return {node.key.removeprefix("/registry/web/") for node in etcd.ls("/registry/web")}


def test_a_very_deep_key_does_not_end_the_registrar(member: Cluster, etcd: Client) -> None:
    """The `SERVICE_NAME` of a container on any host can cause such a key."""
    etcd.set(f"/registry{'/a' * 1200}", PLACE)
    etcd.set(OLD, PLACE)
    client = Lagging(member)
    client.work(remove_registrators(client, "/registry", "web.1", ()))
    assert ids(etcd) == set()


def test_only_unclaimed_entries_that_registrator_wrote_on_this_host_are_removed(member: Cluster, etcd: Client) -> None:
    others = ("web-1:a:80", "my.web.1:a:80", "web.1:a:80:sctp", "web.1:a:b:80", "web.1:-a:80", "web.1:a:http")
    staying = dict.fromkeys((*others, "web.1:wanted:80"), PLACE)
    staying |= {"web.1:json:80": '{"address": "10.0.0.1", "port": 80}', "web.1:text:80": "no instance"}
    for daemon in "ab":
        staying[f"web.1:{daemon}-claimed:80"] = PLACE
        etcd.set(claims_key("/registry", daemon), json.dumps({f"/registry/web/web.1:{daemon}-claimed:80": PLACE}))
    etcd.set("/services/web/web.1:outside:80", PLACE)
    etcd.set("/registry/web/web.1:living:80", PLACE, ttl=600)
    for id, value in (staying | {"web.1:My_app-2.0:53:udp": PLACE, "web.1:a:80": SKYDNS}).items():
        etcd.set(f"/registry/web/{id}", value)
    client = Lagging(member)
    client.work(remove_registrators(client, "/registry/", "web.1", {"/registry/web/web.1:wanted:80"}))
    assert ids(etcd) == {*staying, "web.1:living:80"}
    assert etcd.ls("/services/web"), "another prefix"


@pytest.mark.parametrize("read", [claims_key("/registry", ""), OLD], ids=["after the list", "before the removal"])
@pytest.mark.parametrize("is_removed", [False, True])
def test_an_entry_that_changes_during_the_cleanup_is_left_alone(
    member: Cluster, etcd: Client, read: str, is_removed: bool
) -> None:
    etcd.set(OLD, PLACE)
    client = Lagging(member)
    client.after[read] = lambda: etcd.delete(OLD) if is_removed else etcd.update(OLD, PLACE)
    client.work(remove_registrators(client, "/registry", "web.1", ()))
    assert (len(ids(etcd)), client.after) == (0 if is_removed else 1, {})


def test_a_user_that_may_not_read_the_directory_gets_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    asyncio.run(remove_registrators(Mock(run=AsyncMock(side_effect=PermissionDenied("no"))), "/registry", "host", ()))
    assert "can't read /registry" in caplog.text


def test_claimed_entries_are_removed_in_any_format_unless_they_have_changed(
    member: Cluster, etcd: Client, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", "etcdpy.registry")
    staying = {"wanted": PLACE, "moved": "10.0.0.1:81", "text": "no instance"}
    values = staying | {
        "plain": PLACE,
        "expiring": PLACE,
        "skydns": SKYDNS,
        "json": '{"address": "10.0.0.1", "port": 80}',
    }
    for id, value in values.items():
        etcd.set(f"/registry/web/{id}", value)
    etcd.mkdir("/registry/web/directory")
    claimed = [*(f"expired{number}" for number in range(20)), "directory", *values]
    etcd.set(CLAIMS, json.dumps({f"/registry/web/{id}": PLACE for id in claimed}))
    client = Lagging(member)
    client.after["/registry/web/expiring"] = lambda: etcd.delete("/registry/web/expiring")
    client.work(remove_claimed(client, CLAIMS, {"/registry/web/wanted"}))
    assert ids(etcd) == {*staying, "directory"}
    assert "/registry/web/plain: removed" in caplog.text
