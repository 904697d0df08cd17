"""Members that are slow, cut off or not yet started, and what a call tells them."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import ngh2
import pytest

from etcdpy import __version__
from etcdpy.base.protocol.methods import RANGE
from etcdpy.client import search
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.flow import Call, Overdue
from etcdpy.client.v3 import AsyncClient, Unavailable
from etcdpy.client.v3.http2 import Http2
from etcdpy.testing.cluster import eventually, reserved_ports
from tests.etcdpy.client.v3.fake import HEAD, Asked, in_turn


def test_a_slow_read_stays_on_a_member_that_answers_pings_and_probes(make_client, fake, monkeypatch):
    def release(asked):
        (slow,) = member.calls("Range")
        slow.reply(count=3)
        slow.peer.sendall(slow.engine.data_to_send())

    member = fake(Range=id, MemberList=in_turn(Asked.reply, Asked.reply, release, Asked.reply))
    etcd = make_client(member.url, discover=False)
    etcd.put("/a", "")
    monkeypatch.setattr(search, "FIRST_ATTEMPT_SECONDS", 0.2)
    assert (etcd.count("/"), len(member.calls("Range"))) == (3, 1)
    assert member.pings


@pytest.mark.parametrize("is_paused", [True, False], ids=["paused", "cut off"])
def test_a_read_leaves_a_member_for_one_that_works(make_client, fake, monkeypatch, caplog, is_paused):
    member = fake(Range=id, urls=[fake(Range=lambda asked: asked.reply(count=3)).url])
    etcd = make_client(member.url)
    etcd.put("/a", "")
    monkeypatch.setattr(search, "FIRST_ATTEMPT_SECONDS", 0.05)
    member.is_paused, member.handlers["MemberList"] = is_paused, id
    assert etcd.count("/") == 3
    assert caplog.text.count(f"lost member {member.url}") == 1


def test_a_renewal_that_is_lost_behind_a_healthy_member_is_sent_again(make_client, fake, monkeypatch):
    monkeypatch.setattr(search, "FIRST_ATTEMPT_SECONDS", 0.02)
    assert make_client(fake(LeaseKeepAlive=in_turn(id, lambda asked: asked.send(TTL=9))).url).leases.renew(1) == 9


def test_a_renewal_half_closes_its_stream_only_after_the_response(make_client, fake):
    member = fake(LeaseKeepAlive=lambda asked: asked.send(TTL=0 if asked.stream in member.half_closed else 9))
    etcd = make_client(member.url, discover=False)
    assert [etcd.leases.renew(1), etcd.leases.renew(1), len(member.peers)] == [9, 9, 1]
    eventually(lambda: len(member.half_closed) == 2, "end of both streams")


def test_a_call_waits_for_a_closed_port_and_a_watch_has_the_error(make_client, fake):
    def error():
        with pytest.raises(TimeoutError):
            next(watch)
        return watch.error

    with reserved_ports(1) as (port,), ThreadPoolExecutor() as pool:
        etcd = make_client(f"http://127.0.0.1:{port}", timeout=20)
        put = pool.submit(etcd.put, "/a", "")
        eventually(lambda: etcd.session.endpoints.current.failures > 2, "attempts")
        watch = etcd.watch("/a", after=1, timeout=0)
        assert isinstance(error(), Unavailable)
        member = fake(port=port)
        assert (put.result(), len(member.calls("Put")), error()) == (1, 1, None)


@pytest.mark.parametrize(("timeout", "unit", "most"), [(30, b"m", 30_010), (10**6, b"S", 10**6 + 1)])
def test_a_call_has_a_deadline_and_a_watch_has_none(make_client, fake, timeout, unit, most):
    member = fake()
    make_client(member.url, timeout=timeout).watch("/a").__enter__().close()
    assert {asked.headers[b"user-agent"] for asked in member.asked} == {f"etcdpy/{__version__}".encode()}
    assert most / 2 < int(member.calls("Range")[0].headers[b"grpc-timeout"].removesuffix(unit)) <= most
    assert b"grpc-timeout" not in member.calls("Watch")[0].headers


def test_on_change_may_be_a_coroutine_function(fake):
    async def scenario():
        changes = asyncio.Queue()
        async with AsyncClient(member.url) as etcd, etcd.cache("/", on_change=changes.put):
            return await changes.get()

    events = [{"kv": {"key": "/a", "mod_revision": 2}}]
    member = fake(Watch=lambda asked: (asked.send(created=True), asked.send(events=events)))
    assert asyncio.run(scenario()).revision == 2


def test_a_watch_works_on_a_store_that_refuses_transactions(make_client, fake):
    member = fake(
        Txn=lambda asked: asked.status(8, "etcdserver: mvcc: database space exceeded"),
        Watch=lambda asked: (asked.send(created=True), asked.send(events=[{"kv": {"key": "/a", "mod_revision": 2}}])),
    )
    with make_client(member.url).watch("/a", after=1) as watch:
        assert next(watch).revision == 2


def test_a_backlog_of_responses_causes_one_ping_because_etcd_hangs_up_on_more():
    def pings():
        server.receive_data(client.take_output())
        return sum(isinstance(event, ngh2.PingReceived) for event in server.events())

    call = Call(Endpoint("http://a"), RANGE.path, b"", 9, 9, 9)
    client, server = Http2(call.endpoint), ngh2.Connection(ngh2.Role.SERVER)
    server.initiate_connection()
    streams = [client.start(call, 9) for _ in range(5)]
    assert pings() == 0
    for stream in streams:
        server.send_response(stream.id, HEAD)
        client.receive(server.data_to_send())
        client.ping_early()
    assert pings() == 1
    later = client.start(call, 9)
    assert pings() == 0
    server.send_response(later.id, HEAD)
    client.receive(server.data_to_send())
    client.ping_early()
    assert pings() == 1


def test_an_attempt_that_is_dropped_early_keeps_the_connection(fake):
    def drop(endpoint):
        with pytest.raises(Overdue) as overdue:
            yield Call(endpoint, RANGE.path, b"", 60, 0.001, 60, lingers=True)
        overdue.value.pending.close()

    async def scenario():
        async with AsyncClient(member.url) as etcd:
            await etcd.put("/a", "")
            await etcd.run(drop(etcd.session.endpoints.current))
            await etcd.put("/a", "")

    member = fake(Range=id)
    asyncio.run(scenario())
    assert len(member.peers) == 1
