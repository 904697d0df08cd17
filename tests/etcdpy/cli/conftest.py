from __future__ import annotations

import os
import time
from collections.abc import Iterator
from unittest.mock import patch

import pytest

from etcdpy.client import Client
from etcdpy.testing import Cluster
from tests.support.cluster import delete_v2_keys


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(flags=["--bcrypt-cost=4"]) as cluster:
        yield cluster


@pytest.fixture
def etcd(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """A client of the cluster that commands use without flags. The store is empty."""
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", cluster.endpoints[0])
    with cluster.client() as client:
        yield client
        delete_v2_keys(client)


@pytest.fixture
def far_east() -> Iterator[None]:
    """The local time is nine hours ahead of UTC."""
    with patch.dict(os.environ, TZ="EAST-9"):
        time.tzset()
        yield
    time.tzset()
