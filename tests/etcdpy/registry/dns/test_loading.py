"""The zone follows the store."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from etcdpy.client import AsyncClient, Client
from etcdpy.client.values import Node
from etcdpy.registry.dns.entries import Encoder
from etcdpy.registry.dns.loading import Loader
from etcdpy.registry.dns.zone import Zone
from etcdpy.testing import Cluster
from tests.etcdpy.registry.dns.judge import DOMAIN, answers, ask
from tests.support.cluster import eventually

WEB = f"web.{DOMAIN}"
SECONDS = 10.0


def make(*directories: str) -> tuple[Zone, Loader]:
    zone = Zone(DOMAIN, serial=1, ttl=5)
    return zone, Loader(zone, dict.fromkeys(directories, Encoder(DOMAIN, 5).encode))


def follow(cluster: Cluster, loader: Loader, check: Callable[[], None]) -> None:
    """Runs the loader, while another thread checks its work."""

    async def run() -> None:
        async with AsyncClient(cluster.endpoints) as etcd, asyncio.timeout(SECONDS):
            following = asyncio.create_task(loader.follow(etcd))
            checking = asyncio.create_task(asyncio.to_thread(check))
            await asyncio.wait([following, checking], return_when=asyncio.FIRST_COMPLETED)
            assert not following.done(), following.exception()
            await checking
            following.cancel()

    asyncio.run(run())


def test_a_file_instead_of_the_directory_is_ignored(member: Cluster, etcd: Client) -> None:
    zone, loader = make("/services")

    def check() -> None:
        eventually(lambda: zone.is_complete, "complete zone")
        etcd.delete("/services")
        etcd.set("/services/web/1", "10.0.0.1:80")
        eventually(lambda: bool(ask(zone, WEB).answer), "new entry")
        etcd.delete("/services", recursive=True)
        etcd.set("/services", "no directory")
        etcd.delete("/services")
        etcd.set("/services/web/2", "10.0.0.2:80")
        eventually(lambda: "10.0.0.2" in str(ask(zone, WEB)), "new entry")

    etcd.set("/services", "no directory")
    follow(member, loader, check)


def test_the_zone_is_complete_when_all_directories_are_loaded() -> None:
    zone, loader = make("/services", "/skydns/internal/services")
    large, small = loader.directories
    files = tuple(Node(f"/services/web/{number}", f"10.0.0.{number}:80") for number in range(100))
    large.replace(large.path, Node(large.path, dir=True, nodes=files))

    async def load() -> None:
        loading = asyncio.create_task(loader.load(large))
        await asyncio.sleep(0)
        await loader.load(small)
        assert not zone.is_complete
        await loading

    asyncio.run(load())
    assert zone.is_complete
    assert len(answers(zone, WEB, limit=4096)) == 100


def test_a_directory_without_permission_does_not_count() -> None:
    zone, loader = make("/services", "/skydns/internal/services")
    allowed, denied = loader.directories
    denied.is_denied = True
    asyncio.run(loader.load(allowed))
    assert zone.is_complete
