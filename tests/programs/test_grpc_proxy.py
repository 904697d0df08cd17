"""The client for v3 behind `etcd grpc-proxy`, which ends a keep-alive stream as soon as the client half-closes it."""

from contextlib import suppress

import pytest

from etcdpy.client.errors import Unavailable
from etcdpy.client.v3 import Client, Put
from etcdpy.testing.process import Process
from tests.etcdpy.client.v3.conftest import make_client  # noqa: F401
from tests.etcdpy.client.v3.servers import start
from tests.support.cluster import HOST, eventually, reserved_ports
from tests.support.programs import program

TTL = 600


@pytest.fixture(scope="module", params=[("etcdpy", "3.5.36"), ("3.5.36", "3.6.5")], ids=" behind ".join)
def urls(request):
    """Of the proxy and of the store."""
    server, version = request.param
    with start(server) as cluster, reserved_ports(1) as (port,):
        address, proxy = f"{HOST}:{port}", Process("proxy", cluster.directory)
        proxy.command = [program("etcd", version), "grpc-proxy", "start", f"--endpoints={cluster.endpoints[0]}"]
        proxy.command += [f"--listen-addr={address}", f"--advertise-client-url={address}"]
        proxy.command += [f"--data-dir={cluster.directory}/proxy"]
        proxy.start()
        try:
            with Client(f"http://{address}") as etcd:
                eventually(etcd.health, "healthy proxy")
                # The proxy sends its very first renewal at once, and drops the response if that comes before it has
                # counted the request: one time in 200 on a busy machine. Later ones wait for its timer.
                with suppress(Unavailable):
                    etcd.leases.renew(etcd.leases.grant(TTL))
            yield f"http://{address}", cluster.endpoints[0]
        finally:
            proxy.kill()


def test_a_lock_and_a_lease_are_renewed(urls, make_client):  # noqa: F811
    etcd, direct = map(make_client, urls)
    with etcd.lock("/lock", ttl=TTL) as lock, etcd.lease(TTL) as lease:
        etcd.put("/leased", "", lease=lease.id)
        # Each has its own lease: the proxy may hold a second renewal back for a third of the TTL.
        assert [etcd.leases.renew(etcd.leases.grant(TTL)) for _ in range(3)] == [TTL] * 3
        with pytest.raises(TimeoutError), direct.lock("/lock", wait=0):
            pass
        assert (lock.held, lease.held, direct.count("/leased")) == (True, True, 1)
        assert etcd.transaction(when=[lock.guard], then=[Put("/guarded", "")])
    assert (direct.holder("/lock"), direct.count("/leased")) == (None, 0)


def test_a_watch_and_a_cache_follow_the_store(urls, make_client):  # noqa: F811
    etcd, direct = map(make_client, urls)
    before = direct.put("/w/a", "1")
    with etcd.watch("/w/", prefix=True, after=before, timeout=20) as watch, etcd.cache("/w/") as cache:
        revision = direct.put("/w/a", "2")
        cache.wait_for(revision, timeout=20)
        assert (next(watch).revision, cache["/w/a"].text) == (revision, "2")
