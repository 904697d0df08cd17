from __future__ import annotations

import asyncio
import contextlib
import logging
import struct
import time
from collections.abc import AsyncIterator
from unittest.mock import Mock

import msgpack
import pytest

from cluster.members.membership import Member as ClusterMember
from cluster.transport import frame, inbound, outbound, peer
from cluster.transport.frame import encode_frame
from cluster.transport.handshake import Identity, Refusal, request_headers
from cluster.transport.transport import MAX_PEERS, MAX_REFUSED_LOGGED
from raft.messages import Entry, Message, MessageType
from tests.cluster.transport.transport_harness import (
    CLUSTER,
    LOOPS,
    Cluster,
    Member,
    Scripted,
    accept_and_ignore,
    answer,
    append,
    heartbeat,
    run_on,
    serve,
    shake_hands,
    snap,
    stream_head,
    until_closed,
)
from tests.support.waiting import until

pytestmark = pytest.mark.parametrize("loop", LOOPS)


def test_messages_arrive_in_order_at_the_right_member(loop: str) -> None:
    async def test() -> None:
        one, two, three = Member(1), Member(2), Member(3)
        async with Cluster(one, two, three) as cluster:
            await cluster.connected()
            to_two = [append(1, 2, bytes([n % 256]) * 5000, n) for n in range(200)]
            to_three = [heartbeat(1, 3, n) for n in range(200)]
            for a, b in zip(to_two, to_three, strict=True):
                one.transport.send([a, b])
            two.transport.send([heartbeat(2, 1)])
            await until(lambda: len(two.received) == len(three.received) == 200 and one.received)
            assert two.received == to_two
            assert three.received == to_three
            assert one.received == [heartbeat(2, 1)]

    run_on(loop, test)


def test_a_large_message_arrives(loop: str) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)) as cluster:
            await cluster.connected()
            one.transport.send([large := append(1, 2, bytes(8 << 20))])
            await until(lambda: two.received)
            assert two.received == [large]

    run_on(loop, test)


class NotedWrites:
    def __init__(self, transport: asyncio.WriteTransport, writes: list[bytes]) -> None:
        self.transport = transport
        self.writes = writes

    def write(self, data: bytes) -> None:
        self.writes.append(data)
        self.transport.write(data)

    def __getattr__(self, name: str) -> object:
        return getattr(self.transport, name)


def test_one_send_is_one_write_per_member(loop: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2), three := Member(3)) as cluster:
            await cluster.connected()
            writes: list[bytes] = []
            for member_id in (2, 3):
                stream = one.transport._peers[member_id].outbound
                assert stream._transport is not None
                monkeypatch.setattr(stream, "_transport", NotedWrites(stream._transport, writes))
            one.transport.send(m for n in range(10) for m in (heartbeat(1, 2, n), heartbeat(1, 3, n)))
            assert len(writes) == 2
            await until(lambda: len(two.received) == len(three.received) == 10)

    run_on(loop, test)


def test_messages_without_a_connection_are_dropped_counted_and_reported(loop: str) -> None:
    async def test() -> None:
        one = Member(1)
        one.transport.send([heartbeat(1, 2)])  # not started
        one.transport.add_peer(2, ["http://127.0.0.1:9"])
        async with Cluster(one):
            one.transport.send([heartbeat(1, 2), heartbeat(1, 2), heartbeat(1, 77)])
            assert one.unreachable == []  # never called from within `send`
            await until(lambda: one.unreachable)
            assert set(one.unreachable) == {2}
            assert one.transport._peers[2].outbound.dropped == 2
            assert one.transport.stats.followers[2].fail == one.transport.stats.heartbeats_dropped == 2

    run_on(loop, test)


def test_a_connection_is_opened_again_after_the_listener_returns(loop: str, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)

    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)) as cluster:
            await cluster.connected()
            await two.stop_listening()
            await until(lambda: not one.connected(2))
            await until(lambda: 2 in one.unreachable)
            await asyncio.sleep(0.5)  # several attempts
            await two.listen()
            await until(lambda: one.connected(2))
            one.transport.send([heartbeat(1, 2, 7)])
            await until(lambda: two.received == [heartbeat(1, 2, 7)])
        lines = [r.msg for r in caplog.records if r.name.endswith(".peer") and vars(r)["fields"]["peer"] == "2"]
        connected = "peer connected: established TCP streaming connection with remote peer"
        assert lines == [connected, "peer lost", "peer unreachable", connected]

    run_on(loop, test)


def test_a_member_connects_immediately_to_one_that_has_connected(loop: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(peer, "BACKOFF_FIRST_SECONDS", 3600.0)
    monkeypatch.setattr(peer, "BACKOFF_LAST_SECONDS", 3600.0)

    async def test() -> None:
        one, two = Member(1), Member(2)
        await two.listen()
        await two.stop_listening()  # it listened only to get a free port
        async with Cluster(one):
            one.transport.add_peer(2, [two.url])
            await until(lambda: one.transport._peers[2]._logged)  # one attempt failed; the next one is in an hour
            async with Cluster(two):
                two.transport.add_peer(1, [one.url])
                await until(lambda: one.connected(2))

    run_on(loop, test)


def test_the_second_url_is_used_if_the_first_does_not_work(loop: str) -> None:
    async def test() -> None:
        async with Cluster(two := Member(2)), Cluster(one := Member(1)):
            two.transport.add_peer(1, [one.url])
            one.transport.add_peer(2, ["http://127.0.0.1:9", "https://127.0.0.1:1", "http://[", two.url])
            await until(lambda: one.connected(2))

    run_on(loop, test)


def test_new_urls_are_used_when_the_connection_to_the_old_url_ends(loop: str) -> None:
    async def test() -> None:
        async with Cluster(new := Member(2)), Cluster(one := Member(1)):
            async with Cluster(old := Member(2)):
                for two in (old, new):
                    two.transport.add_peer(1, [one.url])
                one.transport.add_peer(2, [old.url])
                await until(lambda: old.sees_inbound(1) and one.connected(2))
                one.transport.add_peer(2, [new.url])
                one.transport.send([heartbeat(1, 2, 1)])
                await until(lambda: old.received == [heartbeat(1, 2, 1)])
            await until(lambda: new.sees_inbound(1) and one.connected(2))
            one.transport.send([heartbeat(1, 2, 2)])
            await until(lambda: new.received == [heartbeat(1, 2, 2)])

    run_on(loop, test)


def test_a_removed_member_is_disconnected_and_informed(loop: str) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)) as cluster:
            await cluster.connected()
            one.transport.send([heartbeat(1, 2, 99)])
            one.transport.remove_peer(2)
            await until(lambda: two.told_removed and not two.connected(1))
            assert not one.sees_inbound(2)
            assert two.received == [heartbeat(1, 2, 99)]  # messages from before are still sent
            told = two.told_removed
            two.transport._peers[1].wake()
            await until(lambda: two.told_removed > told)
            one.transport.informs_removed = False
            two.transport._peers[1]._logged.clear()
            await until(lambda: (one.url, 404) in two.transport._peers[1]._logged)
            one.transport.send([heartbeat(1, 2)])  # member 2 is not a peer any more

    run_on(loop, test)


def test_a_removed_member_has_no_statistics(loop: str) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)) as cluster:
            await cluster.connected()
            two.transport.send([heartbeat(2, 1)])
            await until(lambda: 2 in one.transport.stats.followers)
            one.transport.remove_peer(2)
            assert not one.transport.stats.followers

    run_on(loop, test)


def test_a_peer_that_is_added_again_is_accepted(loop: str) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1, removed=(2,))), Cluster(two := Member(2)):
            one.transport.add_peer(2, [two.url])
            two.transport.add_peer(1, [one.url])
            await until(lambda: one.sees_inbound(2) or two.told_removed)
            assert not two.told_removed

    run_on(loop, test)


def test_a_member_that_was_removed_before_this_start_is_told(loop: str) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1, removed=(2,))), Cluster(two := Member(2)):
            two.transport.add_peer(1, [one.url])
            await until(lambda: two.told_removed)

    run_on(loop, test)


@pytest.mark.parametrize("kind", ["other cluster", "other member", "unknown"])
def test_an_unknown_peer_is_rejected_and_not_told_that_it_was_removed(loop: str, kind: str) -> None:
    async def test() -> None:
        caller = Member(9 if kind == "unknown" else 2, cluster_id=5 if kind == "other cluster" else CLUSTER)
        async with Cluster(one := Member(1)), Cluster(caller):
            if kind != "unknown":
                one.transport.add_peer(2, ["http://127.0.0.1:9"])
            target = 7 if kind == "other member" else 1
            caller.transport.add_peer(target, [one.url])
            await until(lambda: {status for _, status in caller.transport._peers[target]._logged} & {404, 412})
            caller.transport.send([heartbeat(caller.id, target)])
            await asyncio.sleep(0.1)
            assert not caller.connected(target)
            assert one.received == []
            assert caller.told_removed == 0

    run_on(loop, test)


@pytest.mark.parametrize(
    ("head", "status"),
    [
        (stream_head(CLUSTER + 1, 2, 1), 412),
        (stream_head(CLUSTER, 2, 3), 412),
        (stream_head(CLUSTER, 9, 1), 404),
        (stream_head(CLUSTER, 1, 1), 404),
        (stream_head(CLUSTER, 2, 1, X_Server_From="zz"), 400),
        (stream_head(CLUSTER, 2, 1, X_Server_From=None), 400),
        (stream_head(CLUSTER, 2, 1, X_Raft_To=None), 400),
        (stream_head(CLUSTER, 2, 1, X_Raft_Protocol="2"), 412),
        (stream_head(CLUSTER, 2, 1, Upgrade=None), 400),
        (stream_head(CLUSTER, 2, 1, Upgrade="websocket"), 400),
        (stream_head(CLUSTER, 2, 1).replace(b"GET", b"POST"), 400),
        (stream_head(CLUSTER, 2, 1).replace(b"GET", b"\x00\x01"), 400),
        (stream_head(CLUSTER, 2, 1, X_Fat="x" * 9000), 400),
        (b"\r\n\r\n".join([b"GET / HTTP/1.1\r\nHost: x" + b"\r\nX: y" * 500, b""]), 400),
        (bytes(range(256)) * 8, 400),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + bytes(100), 400),  # TLS on a port without TLS
        (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", 400),
    ],
)
def test_invalid_handshakes_get_a_clear_status(loop: str, head: bytes, status: int) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1)):
            one.transport.add_peer(2, ["http://127.0.0.1:9"])
            said = await answer(one.port, head + encode_frame(heartbeat(2, 1)))
            assert said.split(b" ", 2)[1] == str(status).encode(), said[:200]
            assert b" 101 " not in said
            assert one.received == []

    run_on(loop, test)


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"\x00\x00\x00\x05hello", "not msgpack"),
        (b"\xff\xff\xff\xff", "exceeds the limit"),
        (b"GET / HTTP/1.1\r\n\r\n", "exceeds the limit"),
        (struct.pack(">I", 1) + msgpack.packb(7), "not an array"),
        (encode_frame(heartbeat(2, 5)), "message for another member"),
        (encode_frame(heartbeat(3, 1)), "another member's id"),
        (encode_frame(heartbeat(2, 1)._replace(term=2**64 - 1, sender=9)), "another member's id"),
        (encode_frame(Message(99, 1, 2, 3)), "unknown message type"),
        (encode_frame(snap(2, 1)), "SNAP message on a message stream"),
    ],
)
def test_invalid_messages_close_the_connection_with_one_log_line(
    loop: str, data: bytes, reason: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1)):
            one.transport.add_peer(2, ["http://127.0.0.1:9"])
            one.transport.add_peer(3, ["http://127.0.0.1:9"])
            reader, writer = await shake_hands(one, 2)
            writer.write(data + encode_frame(heartbeat(2, 1)))
            assert await until_closed(reader, writer) == b""
            assert one.received == []
            lines = [r for r in caplog.records if "inbound" in r.name]
            assert len(lines) == 1
            assert reason in vars(lines[0])["fields"]["reason"]
            reader, writer = await shake_hands(one, 2)  # new connections are accepted again
            writer.write(encode_frame(heartbeat(2, 1)))
            await until(lambda: one.received == [heartbeat(2, 1)])
            writer.transport.abort()

    run_on(loop, test)


def test_a_too_large_frame_closes_the_connection_before_it_arrives(loop: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1)):
            one.transport.add_peer(2, ["http://127.0.0.1:9"])
            reader, writer = await shake_hands(one, 2)
            writer.write(struct.pack(">I", frame.MAX_FRAME_BYTES + 1))
            await until_closed(reader, writer)

    run_on(loop, test)


def test_a_second_stream_of_the_same_member_replaces_the_first(loop: str) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1)):
            one.transport.add_peer(2, ["http://127.0.0.1:9"])
            first = await shake_hands(one, 2)
            second = await shake_hands(one, 2)
            await until_closed(*first)
            await until(lambda: len(one._server.connections) == 1)  # the HTTP server has removed the first
            second[1].write(encode_frame(heartbeat(2, 1)))
            await until(lambda: one.received == [heartbeat(2, 1)])
            assert one.sees_inbound(2)
            second[1].transport.abort()

    run_on(loop, test)


@pytest.mark.long
def test_pings_keep_an_incoming_connection_open(loop: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(inbound, "IDLE_SECONDS", 0.4)
    monkeypatch.setattr(peer, "PING_SECONDS", 0.1)

    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)) as cluster:
            one.transport.add_peer(3, ["http://127.0.0.1:9"])
            await cluster.connected()
            await until_closed(*await shake_hands(one, 3))  # sends nothing
            await asyncio.sleep(0.8)
            assert one.connected(2)
            assert two.connected(1)
            assert not one.unreachable
            assert not two.unreachable

    run_on(loop, test)


def test_messages_to_a_member_that_does_not_read_use_limited_memory(loop: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(outbound, "SEND_BUFFER_BYTES", 1 << 20)

    async def test() -> None:
        async with serve(accept_and_ignore) as url, Cluster(one := Member(1)):
            one.transport.add_peer(2, [url])
            await until(lambda: one.connected(2))
            stream = one.transport._peers[2]
            for _ in range(400):
                one.transport.send([append(1, 2, bytes(100_000))])
                await asyncio.sleep(0)
            await until(lambda: one.unreachable)
            assert stream.outbound.dropped > 100
            connection = stream.outbound._transport
            assert connection is not None
            assert connection.get_write_buffer_size() < (1 << 20) + 101_000
            connection.abort()

    run_on(loop, test)


def test_messages_from_before_the_stop_still_arrive(loop: str) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)) as cluster:
            await cluster.connected()
            goodbye = [append(1, 2, bytes(100_000), n) for n in range(50)]
            one.transport.send(goodbye)
            await one.transport.stop()
            await until(lambda: two.received == goodbye)

    run_on(loop, test)


def test_a_stopped_transport_rejects_all_connections(loop: str) -> None:
    async def test() -> None:
        one = Member(1)
        await one.listen()
        one.transport.add_peer(2, ["http://127.0.0.1:9"])
        assert b"HTTP/1.1 503 " in await answer(one.port, stream_head(CLUSTER, 2, 1))  # not yet
        one.transport.start(one)
        reader, writer = await shake_hands(one, 2)
        await one.transport.stop()
        await until_closed(reader, writer)
        assert b"HTTP/1.1 503 " in await answer(one.port, stream_head(CLUSTER, 2, 1))  # no more
        await one.stop_listening()

    run_on(loop, test)


def test_traffic_is_counted_on_both_sides(loop: str) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)) as cluster:
            await cluster.connected()
            one.transport.send([append(1, 2, b"x"), append(1, 2, b"y", 11), heartbeat(1, 2)])
            await until(lambda: len(two.received) == 3)
            two.transport.send([Message(MessageType.APP_RESP, 1, 2, 3, index=12)])
            await until(lambda: one.received)
            assert one.transport.stats.sent.count == two.transport.stats.received.count == 2
            assert one.transport.stats.received.count == two.transport.stats.sent.count == 0
            follower = one.transport.stats.followers[2]
            assert follower.success == follower.latency.count == 1
            assert 0 < follower.latency.current < 5000
            assert follower.sent_bytes == two.transport.stats.followers[1].received_bytes > 0
            assert follower.received_bytes == two.transport.stats.followers[1].sent_bytes > 0

    run_on(loop, test)


def test_a_stopping_member_accepts_no_more_messages(loop: str, caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)) as cluster:
            await cluster.connected()

            async def flood() -> None:
                while True:
                    one.transport.send([append(1, 2, bytes(1000))])
                    await asyncio.sleep(0)

            flooding = asyncio.create_task(flood())
            await until(lambda: two.received)
            stopping = asyncio.create_task(two.transport.stop())
            await asyncio.sleep(0)
            received = len(two.received)
            await stopping
            flooding.cancel()
            assert len(two.received) == received
            assert not [record for record in caplog.records if record.levelno >= logging.ERROR]

    run_on(loop, test)


def test_proposals_wait_for_a_connection(loop: str) -> None:
    async def test() -> None:
        one, two = Member(1), Member(2)
        proposals = [Message(MessageType.PROP, 2, 1, entries=(Entry(0, 0, data=bytes([n])),)) for n in range(3)]
        async with Cluster(one):
            await two.listen()  # it listens, but refuses streams because it doesn't run yet
            one.transport.add_peer(2, [two.url])
            two.transport.add_peer(1, [one.url])
            one.transport.send([heartbeat(1, 2), proposals[0]])
            one.transport.send(proposals[1:])
            await until(lambda: one.unreachable == [2])
            two.transport.start(two)
            await until(lambda: len(two.received) == 3)
            assert two.received == proposals
            await two.stop()

    run_on(loop, test)


def test_the_size_of_waiting_proposals_is_limited(loop: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(outbound, "WAITING_BYTES", 10_000)

    async def test() -> None:
        async with Cluster(one := Member(1)):
            one.transport.add_peer(2, ["http://127.0.0.1:9"])
            large = Message(MessageType.PROP, 2, 1, entries=(Entry(0, 0, data=bytes(6_000)),))
            one.transport.send([large])
            assert one.transport._peers[2].outbound.dropped == 0
            one.transport.send([large, large])
            assert one.transport._peers[2].outbound.dropped == 2

    run_on(loop, test)


def test_the_version_of_a_member_is_known_only_while_it_is_connected(loop: str) -> None:
    """It may come back with an older program."""

    async def test() -> None:
        one = Member(1, connect=Scripted())
        one.transport.add_peer(2, ["http://two:1"])
        one.transport.start(one)
        assert one.transport.check(request_headers(Identity(CLUSTER, 2, "0.7.1"), 1), None) == 2
        stream = one.transport.accept_stream(2, Mock(), asyncio.Protocol())
        assert one.transport.version_of(2) == "0.7.1"
        stream.connection_lost(None)
        await asyncio.sleep(0)
        assert one.transport.version_of(2) is None
        await one.transport.stop()

    run_on(loop, test)


@contextlib.asynccontextmanager
async def without_sockets(*others: int) -> AsyncIterator[Member]:
    """Member 1, whose calls are refused."""
    one = Member(1, connect=Scripted())
    for member_id in others:
        one.transport.add_peer(member_id, ["https://known:1"])
    one.transport.start(one)
    yield one
    await one.transport.stop()


def test_a_certificate_counts_for_the_known_urls_and_not_for_stated_ones(loop: str) -> None:
    async def test() -> None:
        headers, forged = (
            request_headers(Identity(CLUSTER, 2, version, ("https://stated:1",)), 1) for version in ("0.1.0", "9.9.9")
        )
        async with without_sockets(2) as one:
            known, stated = ({"subjectAltName": [("DNS", host)]} for host in ("known", "stated"))
            assert one.transport.check(headers, "10.0.0.1", known) == 2
            one.transport.accept_stream(2, Mock(), asyncio.Protocol())
            assert isinstance(one.transport.check(forged, "10.0.0.1", stated), Refusal)
            assert one.transport.version_of(2) == "0.1.0", "a refused caller changes nothing"

    run_on(loop, test)


@pytest.mark.parametrize(("peers", "is_reported"), [(MAX_PEERS - 1, True), (MAX_PEERS, False)])
def test_unknown_peers_cannot_add_any_number_of_connections(loop: str, peers: int, is_reported: bool) -> None:
    async def test() -> None:
        async with without_sockets(*range(3, 3 + peers)) as one:
            one.transport.check(request_headers(Identity(CLUSTER, 2, "", ("http://stated:1",)), 1), "10.0.0.1")
            await asyncio.sleep(0)
            assert bool(one.unknown_peers) is is_reported

    run_on(loop, test)


def test_refused_callers_with_many_addresses_do_not_fill_the_log(loop: str, caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        async with without_sockets() as one:
            for number in range(MAX_REFUSED_LOGGED + 1):
                one.transport.check({}, str(number))

    run_on(loop, test)
    assert len(caplog.records) == MAX_REFUSED_LOGGED


def test_the_refused_callers_of_the_past_do_not_silence_the_log(loop, caplog, monkeypatch) -> None:
    async def test() -> None:
        async with without_sockets() as one:
            for number in range(MAX_REFUSED_LOGGED):
                one.transport.check({}, str(number))
            with monkeypatch.context() as patch:
                patch.setattr(time, "monotonic", lambda now=time.monotonic(): now + 86_400)  # noqa: B008
                one.transport.check({}, "new")

    run_on(loop, test)
    assert vars(caplog.records[-1])["fields"]["remote"] == "new"


def test_an_upgraded_member_has_its_new_version_and_keeps_its_count_of_bytes(loop: str) -> None:
    async def test() -> None:
        data = encode_frame(heartbeat(2, 1))
        async with without_sockets(2) as one:
            for version in ("0.1.0", "0.2.0"):
                one.transport.check(request_headers(Identity(CLUSTER, 2, version), 1), "10.0.0.1")
                connection = Mock(**{"abort.return_value": None, "set_protocol.return_value": None})
                one.transport.accept_stream(2, connection, asyncio.Protocol()).data_received(data)
                assert one.transport.version_of(2) == version
            assert one.transport.stats.follower(2).received_bytes == 2 * len(data)

    run_on(loop, test)


def test_a_stop_ends_open_questions(loop: str) -> None:
    async def test() -> None:
        one = Member(1, connect=(connect := Scripted(b"")))
        one.transport.start(one)
        one.transport.ask_members(ClusterMember(2, "", ("http://silent:1",)), lambda membership: None)
        await until(lambda: connect.writers)
        await one.transport.stop()
        assert connect.writers[0].transport.abort.called

    run_on(loop, test)


def test_messages_and_snapshots_for_a_removed_member_are_dropped_without_a_trace(loop: str) -> None:
    async def test() -> None:
        async with without_sockets(2) as one:
            one.transport.remove_peer(2)
            one.transport.send([heartbeat(1, 2), snap(1, 2)])
            await asyncio.sleep(0)
            assert (one.transport._peers, one.transport.stats.followers, one.unreachable) == ({}, {}, [])

    run_on(loop, test)


def test_a_learner_hides_only_the_removal_and_not_other_reasons_for_a_refusal(loop: str) -> None:
    async def test() -> None:
        async with without_sockets() as one:
            one.transport.remove_peer(2)
            one.transport.informs_removed = False
            for cluster_id, status in ((CLUSTER, 404), (CLUSTER + 1, 412)):
                verdict = one.transport.check(request_headers(Identity(cluster_id, 2), 1), None)
                assert isinstance(verdict, Refusal)
                assert verdict.status == status

    run_on(loop, test)


def test_a_member_that_is_no_peer_is_not_connected(loop: str) -> None:
    async def test() -> None:
        async with without_sockets() as one:
            assert one.transport.active_since(9) is None

    run_on(loop, test)


def test_a_snapshot_that_was_not_sent_is_logged(loop: str, caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        async with without_sockets(2) as one:
            one.transport.send([snap(1, 2)])
            assert await until(lambda: one.snapshots_sent) == [(2, False)]

    run_on(loop, test)
    assert "snapshot not sent" in [record.msg for record in caplog.records]
