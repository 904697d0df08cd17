"""The connection manager of all four clients, with real members, at full size and in real time."""

# ruff: noqa: F811

import asyncio
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from etcdpy.client import AsyncClient, Unavailable, v3
from etcdpy.testing.cluster import eventually
from tests.etcdpy.client.kinds import any_client, read, write  # noqa: F401
from tests.etcdpy.client.relay import Relay
from tests.etcdpy.client.v3.conftest import make_client  # noqa: F401
from tests.etcdpy.client.v3.servers import start
from tests.support.certificates import Authority


@pytest.fixture(scope="module")
def three():
    with start("etcdpy", 3) as cluster:
        yield cluster


@pytest.fixture
def relays(three):
    with ExitStack() as stack:
        yield [stack.enter_context(Relay(url)) for url in three.endpoints]


def test_a_read_may_take_longer_than_a_first_attempt(any_client, relays, monkeypatch):
    """A client that gave up each slow attempt would never get a response."""
    etcd = any_client([relay.url for relay in relays], timeout=30)
    write(etcd, "/slow", "1")
    monkeypatch.setattr("etcdpy.client.search.FIRST_ATTEMPT_SECONDS", 1.0)
    for relay in relays:
        relay.latency = 1.1
    assert read(etcd, "/slow") == "1"


def test_a_free_lock_needs_no_wait_however_slow_the_responses_are(any_client, relays):
    etcd = any_client(relays[0].url, discover=False)
    relays[0].latency = 0.4
    with etcd.lock("/free", ttl=60, wait=0) as lock:
        relays[0].latency = 0
        assert lock.held


def test_the_other_members_take_over_from_a_mapped_port(any_client, three):
    with Relay(three.endpoints[0]) as mapped:
        etcd, fixed = any_client(mapped.url, timeout=30), any_client(mapped.url, discover=False)
        write(etcd, "/mapped", "1"), write(fixed, "/mapped", "1")
    assert read(etcd, "/mapped") == "1"
    assert {one.url for one in etcd.session.endpoints.known} == {mapped.url, *three.endpoints[1:]}
    assert [one.url for one in fixed.session.endpoints.known] == [mapped.url]


@pytest.mark.parametrize("kind", [AsyncClient, v3.AsyncClient], ids=["v2", "v3"])
def test_ten_thousand_reads_at_once(kind, three):
    async def scenario():
        async with kind(three.endpoints, timeout=100) as etcd:
            await write(etcd, "/many", "1")
            return await asyncio.gather(*(etcd.get("/many", quorum=True) for _ in range(10_000)))

    assert [found.key for found in asyncio.run(scenario())] == ["/many"] * 10_000


def test_twenty_watches_share_one_backoff(any_client, three, monkeypatch):
    def attempt(*_, **__):
        attempts.append(time.monotonic())
        raise ConnectionRefusedError

    attempts = []
    with ThreadPoolExecutor(20) as pool, ExitStack() as stack, Relay(three.endpoints[0]) as relay:
        etcd = any_client(relay.url, discover=False)
        watches = [stack.enter_context(etcd.watch("/outage")) for _ in range(20)]
        changes = [pool.submit(next, watch) for watch in watches]
        eventually(lambda: all(watch._watching.stream for watch in watches), "streams")
        for module in ("staggered", "aio"):
            monkeypatch.setattr(f"etcdpy.base.names.{module}.look_up", attempt)
        relay.cut()
        eventually(lambda: attempts and attempts[-1] - attempts[0] > 1, "second of attempts")
        assert len(attempts) < 30
        eventually(lambda: all(isinstance(watch.error, Unavailable) for watch in watches), "error of each watch")
        monkeypatch.undo()
        write(etcd, "/outage", "1")
        assert {type(change.result(20)).__name__ for change in changes} == {"Event"}
        assert {watch.error for watch in watches} == {None}


def refill(member, etcd, relay, values):
    """The clients behind the relay are away meanwhile."""
    with relay.gate:
        member.kill()
        shutil.rmtree(member.data_dir)
        member.start()
        member.wait_until_healthy()
        for key, value in values.items():
            write(etcd, key, value)


def test_a_watch_notices_a_store_that_was_filled_again(any_client):
    with start("etcdpy") as cluster, Relay(cluster.endpoints[0]) as relay:
        etcd = any_client(cluster.endpoints)
        with any_client(relay.url).watch("/a", timeout=20) as watch:
            write(etcd, "/a", "old"), next(watch)
            refill(cluster.members[0], etcd, relay, {"/a": "new"})
            assert type(next(watch)).__name__ == "Resync"


def test_a_cache_notices_one_other_value_in_a_store_that_was_filled_again(make_client):
    values, changes = {f"/{number:02}": "old" for number in range(30)}, []
    with start("etcdpy") as cluster, Relay(cluster.endpoints[0]) as relay:
        etcd = make_client(cluster.endpoints)
        with make_client(relay.url).cache("/", on_change=changes.append) as cache:
            cache.wait_for(max(etcd.put(*pair) for pair in values.items()), 20)
            relay.cut()
            cache.wait_for(etcd.put("/last", ""), 20)
            refill(cluster.members[0], etcd, relay, {**values, "/15": "new", "/last": ""})
            eventually(lambda: len(changes) > 31, "resync")
            assert (cache["/15"].text, cache.error) == ("new", None)
    assert [*map(type, changes)] == [v3.Event] * 31 + [v3.Resync]


@pytest.fixture(scope="module")
def strict(tmp_path_factory):
    """A member that needs a client certificate, and whose own has only the name `etcd.example`."""
    authority = Authority(tmp_path_factory.mktemp("pki"))
    cert, key = authority.issue("member", ("etcd.example",)).files
    flags = [f"--cert-file={cert}", f"--key-file={key}", f"--trusted-ca-file={authority.path}", "--client-cert-auth"]
    with start("etcdpy", tls=True, flags=flags, start=False) as cluster:
        cluster.members[0].start()
        cert, key = authority.issue("first").files
        with v3.Client(cluster.endpoints, ca=authority.path, cert=cert, key=key, server_name="etcd.example") as etcd:
            eventually(etcd.health, "member")
        yield cluster.endpoints, authority


def test_renewed_certificates_are_read_and_the_server_may_have_another_name(any_client, strict):
    endpoints, authority = strict
    cert, key = authority.expired("client").files
    etcd = any_client(endpoints, ca=authority.path, cert=cert, key=key, server_name="etcd.example", timeout=0.3)
    for renewed, path in zip(authority.issue("renewed").files, (cert, key), strict=True):
        with pytest.raises(Unavailable):
            read(etcd, "/a")
        shutil.copy(renewed, path)
    etcd.session.timeout = 20
    assert write(etcd, "/a", "1")
    with pytest.raises(Unavailable, match="mismatch"):
        read(any_client(endpoints, ca=authority.path, cert=cert, key=key, timeout=1000), "/a")
