"""The tests of the library run twice: with the blocking classes, and with those for asyncio."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from etcdpy.client import Client
from etcdpy.testing import Cluster
from tests.etcdpy.registry.library import Library, libraries
from tests.support.cluster import delete_v2_keys


@pytest.fixture(scope="module")
def member() -> Iterator[Cluster]:
    """A cluster of one member. It ends with the file's tests, because an idle member uses processor time, too."""
    with Cluster(flags=["--unsafe-no-fsync"]) as cluster:
        yield cluster


@pytest.fixture
def etcd(member: Cluster) -> Iterator[Client]:
    """A client of an empty store."""
    with member.client() as client:
        delete_v2_keys(client)
        yield client


@pytest.fixture(params=["blocking", "asyncio"])
def library(request: pytest.FixtureRequest, member: Cluster, etcd: Client) -> Iterator[Library]:
    with libraries(request.param, member.endpoints) as library:
        yield library
