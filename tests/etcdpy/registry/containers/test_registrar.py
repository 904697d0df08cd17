"""The registrar under faults, with many changes. `tests/docker/restless.py` does the same with a real Docker daemon."""

from __future__ import annotations

import asyncio
import os
import random
import subprocess
import sys
from itertools import cycle, islice
from pathlib import Path

from etcdpy.client import Client, EtcdError
from etcdpy.registry.containers.entries import Layout
from etcdpy.registry.containers.registrar import Registrar
from etcdpy.registry.containers.services import Rules
from etcdpy.testing import Cluster
from tests.support.cluster import eventually
from tests.support.fake_docker import FakeDocker
from tests.support.waiting import until

CONTAINERS = 60
CHANGES_PER_FAULT = 170
FAULTS = ("leader", "registrar", "daemon")
SETTLING_SECONDS = 20.0
"""Less than the TTL of the entries, so that the registrar must remove them."""


async def change(docker: FakeDocker, draw: random.Random) -> None:
    for _ in range(CHANGES_PER_FAULT // 2):
        id = f"c{draw.randrange(CONTAINERS)}"
        if id in docker.states:
            docker.die(id)
        else:
            docker.start(id)
        await asyncio.sleep(0)


def registered(etcd: Client) -> set[str]:
    try:
        return {node.key.split(":")[1] for node in etcd.get("/services/web", quorum=True).nodes}
    except EtcdError:
        return set()


async def work(cluster: Cluster, folder: Path) -> None:
    docker, draw = FakeDocker(), random.Random(1)
    runner = await docker.serve(folder / "docker.sock")
    members = ",".join(endpoint.partition("://")[2] for endpoint in cluster.endpoints)
    command = [str(Path(sys.executable).with_name("etcdpyctl")), "registrar", "-retry-attempts=-1"]
    environment = {**os.environ, "DOCKER_HOST": f"unix://{folder}/docker.sock"}

    def start() -> subprocess.Popen[bytes]:
        return subprocess.Popen([*command, f"etcd://{members}/services"], env=environment)

    registrar = start()
    try:
        with cluster.client() as etcd:
            for fault in islice(cycle(FAULTS), 2 * len(FAULTS)):
                if fault == "leader":
                    (await asyncio.to_thread(lambda: cluster.leader)).kill()
                elif fault == "registrar":
                    registrar.kill()
                    registrar.wait()
                else:
                    docker.end()
                await change(docker, draw)
                if fault == "leader":
                    await asyncio.to_thread(cluster.start)
                elif fault == "registrar":
                    registrar = start()
                await change(docker, draw)
                what = f"correct registry after the end of the {fault}"
                await asyncio.to_thread(
                    eventually, lambda: registered(etcd) == {*docker.states}, what, SETTLING_SECONDS
                )
    finally:
        registrar.kill()
        registrar.wait()
        docker.end()
        await runner.cleanup()


def test_a_thousand_changes_under_faults(tmp_path: Path) -> None:
    """No dead instance is left, and no living one is missing."""
    with Cluster(3, flags=["--unsafe-no-fsync"]) as cluster:
        asyncio.run(work(cluster, tmp_path))


async def stop_during_failures(cluster: Cluster, folder: Path) -> None:
    docker = FakeDocker({"a": "running"})
    runner = await docker.serve(folder / "docker.sock")
    try:
        async with cluster.async_client() as etcd:
            for turns in range(20):
                registrar = Registrar(etcd, Rules("host", "192.0.2.1"), Layout("/services"))
                running = asyncio.create_task(registrar.run(f"unix://{folder}/docker.sock", attempts=-1))
                await until(lambda: docker.is_followed, "request for events")
                docker.end()
                for _ in range(turns):
                    await asyncio.sleep(0)
                running.cancel()
                await until(running.done, f"end of a registrar that was stopped {turns} turns after the failure")
                assert running.cancelled()
                await registrar.close()
    finally:
        docker.end()
        await runner.cleanup()


def test_a_failure_does_not_hide_the_order_to_stop(member: Cluster, tmp_path: Path) -> None:
    """When a host shuts down, the registrar loses its connections and gets SIGTERM at the same time."""
    asyncio.run(stop_during_failures(member, tmp_path))
