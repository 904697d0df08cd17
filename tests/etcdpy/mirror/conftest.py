"""Two clusters of one member. `here` and `there` are the test's own clients of the source and of the destination."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import SimpleNamespace

import pytest

from etcdpy.client import Client, KeyNotFound
from etcdpy.mirror.record import KEY
from etcdpy.testing import Cluster
from tests.etcdpy.mirror.sides import HIDDEN, Sides

FLAGS = ("--unsafe-no-fsync", "--bcrypt-cost=4")


@pytest.fixture(scope="module")
def clusters() -> Iterator[tuple[Cluster, Cluster]]:
    with Cluster(flags=FLAGS) as source, Cluster(flags=FLAGS) as destination:
        yield source, destination


@contextmanager
def emptied(cluster: Cluster) -> Iterator[Client]:
    with cluster.client() as client:
        for key in (KEY, HIDDEN, *(node.key for node in client.ls())):
            with suppress(KeyNotFound):
                client.delete(key, recursive=True)
        for role in client.roles.list():
            if role.name != "root":
                client.roles.remove(role.name)
        yield client


@pytest.fixture
def here(clusters: tuple[Cluster, Cluster]) -> Iterator[Client]:
    with emptied(clusters[0]) as client:
        yield client


@pytest.fixture
def there(clusters: tuple[Cluster, Cluster]) -> Iterator[Client]:
    with emptied(clusters[1]) as client:
        yield client


@pytest.fixture
def sides(clusters: tuple[Cluster, Cluster], here: Client, there: Client) -> Iterator[Sides]:
    with asyncio.Runner() as runner:
        sides = Sides(runner, clusters[0].async_client(), clusters[1].async_client())
        yield sides
        sides.run(sides.source.close())
        sides.run(sides.target.close())


@pytest.fixture
def skip(monkeypatch: pytest.MonkeyPatch) -> Callable[[float], None]:
    """Advances the mirror's clock. The members keep theirs, so their keys seem to have got this much more time."""
    skipped: list[float] = []
    clock = SimpleNamespace(clock_gettime=lambda kind: time.clock_gettime(kind) + sum(skipped))
    monkeypatch.setattr("etcdpy.client.flow.time", clock)
    return skipped.append
