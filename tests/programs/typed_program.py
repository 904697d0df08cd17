"""A user's program for the type checkers in `test_installation.py`. Both report each `ignore` that is not needed."""
# pyright: strict, reportUnnecessaryTypeIgnoreComment=error

from collections.abc import Iterable, Iterator, Sequence
from typing import assert_type

import cluster
import raft
from etcdpy import client, registry, testing
from etcdpy.client import v3


def misspelt_names() -> None:
    print(client.Clinet)  # type: ignore[attr-defined]
    print(v3.Delet)  # type: ignore[attr-defined]
    print(cluster.open_membre)  # type: ignore[attr-defined]
    print(raft.RawNod)  # type: ignore[attr-defined]
    print(registry.Discovry)  # type: ignore[attr-defined]
    print(testing.Clustre)  # type: ignore[attr-defined]


def blocking(etcd: v3.Client) -> tuple[v3.HeldLock, v3.HeldLease, v3.Watch, v3.Cache]:
    operations = [v3.Put("/a", "1"), v3.Delete("/b"), v3.Get("/c")]
    assert_type(etcd.transaction(then=operations).results[0], v3.Item | v3.Items | int | None)
    assert_type(etcd.lock("/l").acquire(timeout=1), bool)
    return etcd.lock("/l"), etcd.lease(), etcd.watch("/w"), etcd.cache("/c", on_change=print)


async def with_asyncio(
    etcd: v3.AsyncClient,
) -> tuple[v3.AsyncHeldLock, v3.AsyncHeldLease, v3.AsyncWatch, v3.AsyncCache]:
    etcd.lock("/l").release()
    await etcd.lock("/l").release()
    return etcd.lock("/l"), etcd.lease(), etcd.watch("/w"), etcd.cache("/c")


def other_packages(node: raft.RawNode, instance: registry.Instance) -> None:
    assert_type(node.ready(), raft.Ready)
    assert_type(instance.port, int)
    with testing.Cluster() as members:
        assert_type(members.client().get("/a"), client.Node)


class Counter:
    value = 0

    def apply(self, commands: Sequence[int], position: cluster.Position) -> Iterator[int]:
        assert_type(position.version, cluster.Version)
        yield from commands

    def dump(self) -> Iterator[bytes]:
        yield b""

    def load(self, pieces: Iterable[bytes]) -> None:
        pass


def since(command: int) -> str:
    return "0.1"


async def replicated() -> None:
    config = cluster.ReplicaConfig(version="0.2", since=since)
    async with cluster.open_member(Counter(), name="a", peers={}, data_dir="a", config=config) as member:
        assert_type(await member.read(), Counter)
        assert_type(member.blocking.read(lambda counter: counter.value), int)
