"""UDP and TCP ports, with real clients."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from collections.abc import AsyncIterator
from unittest import mock

import dns.edns
import dns.exception
import dns.message
import dns.query
import pytest

from etcdpy.registry.dns import server
from etcdpy.registry.dns.address import Address
from etcdpy.registry.dns.client_limit import ClientLimit
from etcdpy.registry.dns.responder import Responder
from etcdpy.testing.ports import reserved_ports
from tests.etcdpy.registry.dns.judge import zone_with
from tests.etcdpy.registry.dns.running import SECONDS, running
from tests.support.waiting import until

NAME = "web.services.internal"
ZONE = zone_with(
    {"web/1": "10.0.0.1:80", **{f"large/{number}": f"10.0.{number >> 8}.{number & 255}:80" for number in range(1000)}}
)


def connect(port: int) -> socket.socket:
    return socket.create_connection(("127.0.0.1", port), SECONDS)


def framed(query: dns.message.Message) -> bytes:
    packet = query.to_wire()
    return struct.pack(">H", len(packet)) + packet


def read_answer(connection: socket.socket) -> dns.message.Message:
    stream = connection.makefile("rb")
    return dns.message.from_wire(stream.read(struct.unpack(">H", stream.read(2))[0]))


def has_ended(connection: socket.socket) -> bool:
    try:
        return connection.recv(1) == b""
    except ConnectionResetError:
        return True


def test_a_truncated_answer_is_whole_with_tcp() -> None:
    with running(ZONE) as port:
        query = dns.message.make_query("large.services.internal", "A")
        response, used_tcp = dns.query.udp_with_fallback(query, "127.0.0.1", SECONDS, port)
        assert used_tcp
        assert len(response.answer[0]) == 1000


def test_two_queries_from_one_udp_port() -> None:
    """This is how the C library asks for IPv4 and IPv6 addresses."""
    with running(ZONE) as port, socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(SECONDS)
        client.connect(("127.0.0.1", port))
        queries = {query.id: query for query in (dns.message.make_query(NAME, kind) for kind in ("A", "AAAA"))}
        for query in queries.values():
            client.send(query.to_wire())
        for _ in list(queries):
            response = dns.message.from_wire(client.recv(4096))
            assert queries.pop(response.id).is_response(response)


@pytest.mark.parametrize(("host", "asked"), [("0.0.0.0", "127.0.0.7"), ("::", "::1")])
def test_a_port_on_all_addresses_answers_from_the_right_one(host: str, asked: str) -> None:
    with running(ZONE, host=host) as port:
        query = dns.message.make_query(NAME, "A")
        assert dns.query.udp(query, asked, SECONDS, port).answer  # raises an error for an answer from another address
        assert dns.query.tcp(query, asked, SECONDS, port).answer


def test_many_queries_on_one_connection_in_any_pieces() -> None:
    with running(ZONE) as port, connect(port) as connection:
        queries = [dns.message.make_query(NAME, "A") for _ in range(20)]
        data = b"".join(map(framed, queries))
        for start in range(0, len(data), 7):
            connection.sendall(data[start : start + 7])
        stream = connection.makefile("rb")
        for query in queries:
            (size,) = struct.unpack(">H", stream.read(2))
            assert query.is_response(dns.message.from_wire(stream.read(size)))


def test_a_client_with_many_queries_leaves_turns_for_others() -> None:
    async def serve() -> None:
        reader, writer = asyncio.StreamReader(), mock.MagicMock(drain=mock.AsyncMock(), wait_closed=mock.AsyncMock())
        writer.get_extra_info.return_value = ("127.0.0.1", 1)
        reader.feed_data(framed(dns.message.make_query(NAME, "A")) * 100)
        reader.feed_eof()
        task = asyncio.create_task(server.Server(Responder(ZONE, forwards=False), None, None)._serve(reader, writer))
        for _ in range(10):
            await asyncio.sleep(0)
        assert 0 < writer.write.call_count <= 10
        await task
        assert writer.write.call_count == 100

    asyncio.run(serve())


def test_an_idle_connection_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "IDLE_SECONDS", 0.3)
    with running(ZONE) as port, connect(port) as idle, connect(port) as slow:
        slow.sendall(b"\0\x20half of a query")
        assert has_ended(idle)
        assert has_ended(slow)


def test_a_new_connection_replaces_the_idlest_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "CONNECTIONS", 2)
    with running(ZONE) as port, connect(port) as first, connect(port) as second:
        for connection in (second, first):
            connection.sendall(framed(dns.message.make_query(NAME, "A")))
            assert read_answer(connection).answer
        with connect(port) as third:
            third.sendall(framed(dns.message.make_query(NAME, "A")))
            assert read_answer(third).answer
            assert has_ended(second)
            third.shutdown(socket.SHUT_WR)
            assert has_ended(third)
        with connect(port) as fourth:  # it has the place of the third one
            for connection in (fourth, first):
                connection.sendall(framed(dns.message.make_query(NAME, "A")))
                assert read_answer(connection).answer


def test_the_number_of_connections_stays_below_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "CONNECTIONS", 5)
    with running(ZONE) as port, contextlib.ExitStack() as stack:
        connections = [stack.enter_context(connect(port)) for _ in range(50)]
        for connection in connections[:-5]:
            assert has_ended(connection)
        for connection in connections[-5:]:
            connection.sendall(framed(dns.message.make_query(NAME, "A")))
            assert read_answer(connection).answer


def test_clients_that_disappear_at_once(caplog: pytest.LogCaptureFixture) -> None:
    with running(ZONE) as port:
        for _ in range(50):
            with connect(port) as connection:
                connection.sendall(framed(dns.message.make_query("large.services.internal", "A")))
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # sends a reset
        with connect(port) as connection:
            connection.sendall(framed(dns.message.make_query(NAME, "A")))
            assert read_answer(connection).answer
    assert caplog.records == []


def test_a_server_with_open_connections_stops_without_an_error(caplog: pytest.LogCaptureFixture) -> None:
    with running(ZONE) as port:
        connection = connect(port)
        connection.sendall(framed(dns.message.make_query(NAME, "A")))
        assert read_answer(connection).answer
    connection.close()
    assert caplog.records == []


def test_a_client_that_reads_no_answers_is_not_read_either() -> None:
    async def serve() -> None:
        reader, writer = asyncio.StreamReader(), mock.MagicMock()
        writer.get_extra_info.return_value = ("127.0.0.1", 1)
        reader.feed_data(framed(dns.message.make_query(NAME, "A")) * 100)
        is_read = asyncio.Event()
        is_read.set()
        writer.drain = is_read.wait
        writer.write.side_effect = lambda _: is_read.clear()
        task = asyncio.create_task(server.Server(Responder(ZONE, forwards=False), None, None)._serve(reader, writer))
        for _ in range(20):
            await asyncio.sleep(0)
        assert writer.write.call_count == 1
        task.cancel()

    asyncio.run(serve())


def test_the_limit_for_each_client() -> None:
    with running(ZONE, host="0.0.0.0", limit=ClientLimit(5, lambda: 0.0)) as port:
        query = dns.message.make_query(NAME, "A")
        for _ in range(5):
            dns.query.udp(query, "127.0.0.1", SECONDS, port, source="127.0.0.2")
        with pytest.raises(dns.exception.Timeout):
            dns.query.udp(query, "127.0.0.1", 0.2, port, source="127.0.0.2")
        assert dns.query.udp(query, "127.0.0.1", SECONDS, port, source="127.0.0.3").answer


def test_udp_and_tcp_share_the_limit_of_a_client() -> None:
    limit = ClientLimit(2, lambda: 0.0)
    with running(ZONE, limit=limit) as port:
        for ask in (dns.query.udp, dns.query.tcp):
            ask(dns.message.make_query(NAME, "A"), "127.0.0.1", SECONDS, port, source="127.0.0.2")
    assert not limit.allows("127.0.0.2")


def test_a_fragment_is_ignored_and_a_large_query_is_answered(caplog: pytest.LogCaptureFixture) -> None:
    padding = dns.edns.GenericOption(dns.edns.OptionType.PADDING, bytes(1000))
    with (
        running(ZONE, forward=[Address("127.0.0.1", 9)]) as port,
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client,
    ):
        client.sendto(b"x", ("127.0.0.1", port))
        for _ in range(2):
            assert dns.query.udp(
                dns.message.make_query(NAME, "A", options=[padding]), "127.0.0.1", SECONDS, port
            ).answer
    assert caplog.records == []


def test_a_flood_with_invalid_senders_leaves_turns_for_other_ports() -> None:
    query = dns.message.make_query(NAME, "A").to_wire()
    flood = iter([(query, ("127.0.0.1", 0))] * 1000)
    port = mock.Mock(recvfrom=lambda size: next(flood), sendto=mock.Mock(side_effect=OSError))
    server.Server(Responder(ZONE, forwards=False), None, None)._receive(port)
    assert 0 < len([*flood]) < 999


def test_a_server_listens_on_all_addresses_of_both_families_also_after_it_was_closed() -> None:
    async def serve(port: int) -> None:
        for _ in range(2):
            await serve_once(port)

    async def serve_once(port: int) -> None:
        both = server.Server(Responder(ZONE, forwards=False), None, None)
        for host in ("0.0.0.0", "::"):
            await both.listen(Address(host, port))
        for host in ("127.0.0.1", "::1"):
            for ask in (dns.query.udp, dns.query.tcp):
                await asyncio.to_thread(ask, dns.message.make_query(NAME, "A"), host, SECONDS, port)
        await until(lambda: not both._tasks, "end of the connections")
        both.close()

    with reserved_ports(1) as (port,):
        asyncio.run(serve(port))


@contextlib.asynccontextmanager
async def slow_client() -> AsyncIterator[socket.socket]:
    """It has sent its only query, and the answer is too large for the buffers. The server must close the connection."""
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.socket() as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
        client.settimeout(SECONDS)
        client.connect(listener.getsockname())
        client.sendall(framed(dns.message.make_query("large.services.internal", "A")))
        client.shutdown(socket.SHUT_WR)
        accepted, _ = listener.accept()
        accepted.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1024)
        reader, writer = await asyncio.open_connection(sock=accepted)
        task = asyncio.create_task(server.Server(Responder(ZONE, forwards=False), None, None)._serve(reader, writer))
        await until(writer.is_closing)
        yield client
        await until(lambda: accepted.fileno() == -1, "end of the connection")
        await task


def test_a_slow_client_gets_its_last_answer_and_causes_no_error() -> None:
    async def scenario() -> None:
        async with slow_client() as client:
            assert len((await asyncio.to_thread(read_answer, client)).answer[0]) == 1000

    asyncio.run(scenario())


def test_a_client_that_never_reads_its_last_answer_is_cut_off(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario() -> None:
        async with slow_client():
            pass

    monkeypatch.setattr(server, "IDLE_SECONDS", 0.05)
    asyncio.run(scenario())
