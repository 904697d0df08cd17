from __future__ import annotations

import pytest

from tests.support.cluster import Cluster


@pytest.fixture(scope="module")
def snapshot() -> bytes:
    """The snapshot of a cluster with one key, /a."""
    with Cluster(1) as cluster:
        (member,) = cluster.members
        member.put("/a", value="a value")
        return member.request("POST", "/snapshot").body
