"""A replica works for any state machine, with the public names of `cluster` alone."""

from __future__ import annotations

import ast
import asyncio
import random
import socket
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

import cluster
from cluster import (
    ClusterError,
    DataDir,
    Dialler,
    Identity,
    InitialCluster,
    Position,
    RealDisk,
    Replica,
    ReplicaConfig,
    Transport,
    WorkerThread,
    create_first_member,
    open_storage,
    peer_handler,
    real_runtime,
)
from cluster.storage.syncer import InlineSyncer
from tests.cluster.storage.storage_harness import CONFIG, SNAP_DIR, WAL_DIR
from tests.cluster.transport.transport_harness import Scripted
from tests.support.disk import FakeDisk
from tests.support.simulated_time import in_simulated_time
from tests.support.waiting import until

DEADLINE_SECONDS = 20.0


class Counter:
    def __init__(self) -> None:
        self.value = 0

    def apply(self, commands: Sequence[Any], position: Position) -> Sequence[int]:
        results = []
        for amount in commands:
            self.value += amount
            results.append(self.value)
        return results

    def membership_changed(self, position: Position) -> None:
        pass

    def dump(self) -> Iterator[bytes]:
        yield str(self.value).encode()

    def load(self, pieces: Iterable[bytes]) -> None:
        self.value = int(b"".join(pieces))


class Member:
    """A counter on one peer port. Call its methods in a running event loop."""

    def __init__(self, name: str, directory: Path, peer_urls: dict[str, tuple[str, ...]]) -> None:
        data_dir = DataDir.open(str(directory / name))
        create_first_member(RealDisk(), data_dir, InitialCluster(name, peer_urls, "counters"), Counter().dump())
        files = open_storage(RealDisk(), data_dir.wal_dir, data_dir.snap_dir, WorkerThread())
        identity = Identity(files.metadata.cluster_id, files.metadata.member_id)
        self.counter = Counter()
        self.transport = Transport(identity, dialler=Dialler(), snapshots=files.snapshots, random=random.Random())
        config = ReplicaConfig(name=name, tick_seconds=0.02)
        runtime = real_runtime(asyncio.get_running_loop())
        self.replica = Replica(files, self.counter, self.transport, runtime, config)
        self._data_dir = data_dir

    async def add(self, amount: int) -> int:
        answer: asyncio.Future[int | ClusterError] = asyncio.get_running_loop().create_future()
        self.replica.node.propose(amount, answer.set_result)
        result = await asyncio.wait_for(answer, DEADLINE_SECONDS)
        assert isinstance(result, int), result
        return result

    async def stop(self) -> None:
        await self.replica.stop()
        self._data_dir.close()


async def not_found(request: web.BaseRequest) -> web.StreamResponse:
    return web.Response(status=404)


def test_three_replicas_count_together(tmp_path: Path) -> None:
    async def scenario() -> None:
        sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]
        ports = [listening.getsockname()[1] for listening in sockets]
        peer_urls: dict[str, tuple[str, ...]] = {f"m{port}": (f"http://127.0.0.1:{port}",) for port in ports}
        members = [Member(name, tmp_path, peer_urls) for name in peer_urls]
        servers = []
        for member, listening in zip(members, sockets, strict=True):
            member.replica.start()
            web_server = web.Server(peer_handler(member.transport, not_found), access_log=None)
            server = await asyncio.get_running_loop().create_server(web_server, sock=listening)
            servers.append((web_server, server))
        answers = [await member.add(amount) for member, amount in zip(members, (40, 1, 1), strict=True)]
        assert answers == [40, 41, 42]
        for member in members:
            await member.stop()
        for web_server, server in servers:
            server.close()
            await web_server.shutdown(1)

    asyncio.run(scenario())


def test_all_public_names_exist_for_programs_and_for_type_checkers() -> None:
    (checked,) = (node for node in ast.parse(Path(cluster.__file__).read_text()).body if isinstance(node, ast.If))
    typed = {alias.asname for node in checked.body if isinstance(node, ast.ImportFrom) for alias in node.names}
    assert typed == set(cluster._MODULES)
    for name in typed:
        assert getattr(cluster, str(name)).__name__ == name
    with pytest.raises(AttributeError, match="no attribute 'Nothing'"):
        cluster.Nothing  # noqa: B018


def test_a_member_that_starts_long_before_the_others_tries_again_to_publish_its_name() -> None:
    async def scenario() -> None:
        disk, initial = FakeDisk(), InitialCluster("a", {"a": ("http://a:1",), "b": ("http://b:1",)}, "counters")
        create_first_member(disk, DataDir("/", WAL_DIR, SNAP_DIR, []), initial, Counter().dump())
        files = open_storage(disk, WAL_DIR, SNAP_DIR, InlineSyncer(), config=CONFIG)
        identity, dialler = Identity(files.metadata.cluster_id, files.metadata.member_id), Dialler(connect=Scripted())
        transport = Transport(identity, dialler=dialler, snapshots=files.snapshots, random=random.Random(1))
        runtime = real_runtime(asyncio.get_running_loop())._replace(random=random.Random(1))
        replica = Replica(files, Counter(), transport, runtime, ReplicaConfig(name="a", request_timeout_seconds=0.2))
        replica.start()
        await until(lambda: replica.node.proposals_failed, "the first attempt times out")
        await until(lambda: replica.node.proposals_pending, "another attempt")
        await replica.stop()

    in_simulated_time(scenario())
