"""`write_all` has the same effect as the transports' own `write`, on real sockets."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import threading
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple
from unittest.mock import Mock

import pytest
import uvloop

from etcdpy.server.http.link import Link
from etcdpy.server.http.two_threads import write_all
from tests.support.certificates import Authority

MORE_THAN_A_SOCKET_TAKES = 1 << 20


class Connection(NamedTuple):
    """`output` is the server's end, and the other two are the client's."""

    output: Link
    reader: asyncio.StreamReader
    client: asyncio.StreamWriter

    async def everything(self) -> bytes:
        self.output.transport.close()
        return await self.reader.read()


@contextlib.asynccontextmanager
async def connected(count: int, authority: Authority | None = None) -> AsyncIterator[list[Connection]]:
    server_tls, client_tls = None, None
    if authority is not None:
        server_tls, client_tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), authority.client()
        server_tls.load_cert_chain(*authority.issue("server").files)
    connections = []
    for _ in range(count):
        one, other = socket.socketpair()
        (transport, _), streams = await asyncio.gather(
            asyncio.get_running_loop().connect_accepted_socket(asyncio.Protocol, one, ssl=server_tls),
            asyncio.open_connection(sock=other, ssl=client_tls, server_hostname="127.0.0.1" if client_tls else None),
        )
        connections.append(Connection(Link(transport), *streams))
    try:
        async with asyncio.timeout(30):
            yield connections
    finally:
        for connection in connections:
            connection.output.transport.abort()
            connection.client.transport.abort()


@pytest.mark.parametrize("size", [1, MORE_THAN_A_SOCKET_TAKES // 20])
def test_each_client_gets_its_pieces_once_and_in_order(size: int) -> None:
    def piece(client: int, number: int) -> bytes:
        return bytes([client, number]) * size

    async def scenario() -> None:
        async with connected(50) as connections:
            clients = list(enumerate(connections))
            write_all([(one.output, piece(client, number)) for number in range(10) for client, one in clients])
            for client, one in clients:
                assert await one.everything() == b"".join(piece(client, number) for number in range(10))

    uvloop.run(scenario())


def test_a_piece_does_not_overtake_data_that_waits_in_the_transport() -> None:
    async def scenario() -> None:
        async with connected(1) as [one]:
            one.output.transport.write(bytes(MORE_THAN_A_SOCKET_TAKES))
            with socket.fromfd(one.client.get_extra_info("socket").fileno(), socket.AF_UNIX, socket.SOCK_STREAM) as end:
                early = end.recv(MORE_THAN_A_SOCKET_TAKES)  # now the socket has room again
            write_all([(one.output, b"last")])
            assert early + await one.everything() == bytes(MORE_THAN_A_SOCKET_TAKES) + b"last"

    uvloop.run(scenario())


def test_a_connection_with_tls_stays_encrypted(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with connected(1, Authority(tmp_path)) as [one]:
            write_all([(one.output, b"secret")])
            assert await one.everything() == b"secret"

    uvloop.run(scenario())


def test_a_client_that_has_left_loses_its_connection_and_the_others_get_their_data() -> None:
    async def scenario() -> None:
        async with connected(2) as [left, other]:
            left.client.transport.abort()
            await left.client.wait_closed()
            write_all([(left.output, b"lost"), (other.output, b"event")])
            assert await other.everything() == b"event"
            assert left.output.transport.is_closing()

    uvloop.run(scenario())


def test_the_data_of_a_closed_connection_does_not_reach_the_next_owner_of_its_descriptor() -> None:
    async def scenario() -> None:
        async with connected(2) as [closed, newer]:
            await closed.everything()
            closed.output.descriptor = newer.output.descriptor
            with contextlib.suppress(RuntimeError):  # uvloop refuses to write to a closed transport
                write_all([(closed.output, b"for another client")])
            assert await newer.everything() == b""

    uvloop.run(scenario())


@pytest.mark.plain
def test_one_thread_writes_everything_if_the_system_allows_no_second_one(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(thread: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    async def scenario() -> None:
        async with connected(1) as [one]:
            with monkeypatch.context() as patch:
                patch.setattr("etcdpy.server.http.two_threads._second_thread", ThreadPoolExecutor(1))
                patch.setattr(threading.Thread, "start", refuse)
                write_all([(one.output, b"event")])
            assert await one.everything() == b"event"

    uvloop.run(scenario())


def test_the_transport_gets_the_data_that_its_socket_refuses() -> None:
    own, other = socket.socketpair()
    other.close()
    with own:
        transport = Mock(
            asyncio.Transport, get_extra_info={"socket": own}.get, is_closing=bool, get_write_buffer_size=int
        )
        write_all([(Link(transport), b"data")])
    transport.write.assert_called_once_with(b"data")


def test_a_plain_socket_is_written_directly_and_other_connections_through_their_transports() -> None:
    own, other = socket.socketpair()
    with own, other:
        plain, secure = (
            Mock(asyncio.Transport, get_extra_info=extra.get, is_closing=bool, get_write_buffer_size=int)
            for extra in ({"socket": own}, {"socket": own, "sslcontext": Mock()})
        )
        write_all([(Link(plain), b"plain"), (Link(secure), b"secret")])
        assert other.recv(100, socket.MSG_DONTWAIT) == b"plain"
    plain.write.assert_not_called()
    secure.write.assert_called_once_with(b"secret")
