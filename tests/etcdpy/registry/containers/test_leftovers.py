"""The registrar removes the old entries of registrator, whatever else the directory contains."""

from __future__ import annotations

import asyncio

from etcdpy.client import AsyncClient, Client
from etcdpy.registry.containers.leftovers import remove_registrators
from etcdpy.testing import Cluster


def test_a_very_deep_key_does_not_end_the_registrar(member: Cluster, etcd: Client) -> None:
    """The `SERVICE_NAME` of a container on any host can cause such a key."""
    etcd.set(f"/services{'/a' * 1200}", "10.0.0.1:80")
    etcd.set("/services/web/host:old:80", "10.0.0.1:80")
    etcd.set("/services/web/host:living:80", "10.0.0.1:81", ttl=600)

    async def work() -> None:
        async with AsyncClient(member.endpoints) as client:
            await remove_registrators(client, "/services", "host", ())

    asyncio.run(work())
    assert [node.key for node in etcd.ls("/services/web")] == ["/services/web/host:living:80"]
