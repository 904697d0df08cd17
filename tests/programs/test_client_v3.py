"""The client for v3 on other versions of etcd, and on clusters whose members fail."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from etcdpy.client.v3 import Client
from tests.etcdpy.client.v3.conftest import make_client  # noqa: F401
from tests.etcdpy.client.v3.servers import start
from tests.etcdpy.client.v3.test_security import *  # noqa: F403
from tests.etcdpy.client.v3.test_servers import *  # noqa: F403


@pytest.fixture(scope="module", params=["3.4", "3.5.36", "3.7.5"])
def server(request):
    return request.param


@pytest.mark.parametrize("program", ["etcdpy", "3.6.5"])
def test_one_endpoint_is_enough_when_its_member_is_killed(program):
    with start(program, members=3) as cluster, Client(cluster.leader.endpoint, timeout=20) as etcd:
        with ThreadPoolExecutor() as pool, etcd.lock("/lock", ttl=30) as lock, etcd.watch("/n") as watch:
            first = etcd.put("/n", "")
            events = pool.submit(lambda: [next(watch).revision for _ in range(2)])
            cluster.leader.kill()
            assert etcd.transaction(when=[lock.guard])
            etcd.put("/n", "")
            assert events.result(20) == [first, first + 1]
        assert etcd.holder("/lock") is None
