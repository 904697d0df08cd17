"""Connections in unusual situations, such as forks, busy event loops and cancelled tasks."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from typing import Any
from unittest.mock import Mock

import pytest
import uvloop

from etcdpy.client import AsyncClient, Client, Unavailable
from etcdpy.client.aio import connections as aio_connections
from etcdpy.client.aio.connections import REQUESTS_AT_ONCE, AsyncStream, Connection, Connections
from etcdpy.client.blocking import connections as blocking_connections
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.http import Answer, ConnectionFailed
from tests.etcdpy.client.relay import Relay
from tests.support.simulated_time import in_simulated_time


@pytest.mark.filterwarnings("ignore:This process.*fork:DeprecationWarning")  # since Python 3.12
def test_a_forked_process_has_its_own_connections(etcdpy_url: str) -> None:
    with Client(etcdpy_url) as etcd:
        etcd.set("/a", "1")
        watch = etcd.watch("/a")
        child = os.fork()
        if child == 0:
            code = 1
            try:
                code = 0 if etcd.get("/a").value == "1" else 2
                etcd.close()
            finally:
                os._exit(code)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
        assert len([one for one in etcd._connections._all if one.is_usable()]) > 0
        etcd.set("/a", "2")
        assert next(watch).node.value == "2"  # type: ignore[union-attr]


class Endless:
    """A connection on which more data always arrives."""

    def receive(self, *_: object) -> Any: ...

    def close(self) -> None: ...


class AsyncEndless(Endless):
    async def receive(self, *_: object) -> None: ...


def test_an_answer_without_an_end_reaches_the_deadline() -> None:
    with pytest.raises(ConnectionFailed, match="in time"):
        blocking_connections._receive(Endless(), Answer(), 0.0)  # type: ignore[arg-type]
    with pytest.raises(ConnectionFailed, match="in time"):
        asyncio.run(aio_connections._receive(AsyncEndless(), 0.0))  # type: ignore[arg-type]


def test_a_connection_that_ended_while_the_event_loop_was_busy(relay: Relay) -> None:
    async def work() -> None:
        async with AsyncClient(relay.url) as etcd:
            await etcd.set("/a", "1")
            relay.cut()
            await etcd.set("/a", "2")

    asyncio.run(work())


def test_one_client_in_several_event_loops(etcdpy_url: str) -> None:
    """In its own process, because asyncio warns that the first loop has left a connection open."""
    program = """
import asyncio, sys
from etcdpy.client import AsyncClient
etcd = AsyncClient(sys.argv[1], timeout=2.0)
for value in "12":
    print(asyncio.run(etcd.set("/a", value)).node.value)
asyncio.run(etcd.close())
"""
    ended = subprocess.run([sys.executable, "-c", program, etcdpy_url], capture_output=True, text=True, timeout=30)
    assert (ended.stdout, ended.stderr) == ("1\n2\n", "")


def test_the_event_loop_may_be_uvloop(etcdpy_url: str) -> None:
    async def work() -> str | None:
        async with AsyncClient(etcdpy_url) as etcd:
            watch = etcd.watch("/loop")
            await etcd.set("/loop", "uv")
            return (await anext(watch)).node.value  # type: ignore[union-attr]

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        assert runner.run(work()) == "uv"


def test_many_requests_at_once_need_few_connections(etcdpy_url: str) -> None:
    async def work() -> None:
        async with AsyncClient(etcdpy_url, timeout=30.0) as etcd:
            await asyncio.gather(*(etcd.get("/") for _ in range(600)))
            assert len(etcd._connections._all) <= 2 * REQUESTS_AT_ONCE

    asyncio.run(work())


def test_a_cancelled_call_loses_no_line() -> None:
    async def work() -> None:
        answer, connection = Answer(), Connection()
        answer.feed(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        connection._answer = answer
        stream = AsyncStream(Connections("", None), Endpoint("http://a"), connection, answer)
        task = asyncio.create_task(stream.receive(5.0))
        await asyncio.sleep(0)
        connection.data_received(b"4\r\none\n\r\n")
        task.cancel()
        await asyncio.wait([task])
        assert await stream.receive(0.05) == b"one"

    asyncio.run(work())


def test_an_abandoned_watch_closes_its_connection(etcdpy_url: str) -> None:
    async def work() -> None:
        async with AsyncClient(etcdpy_url) as etcd:
            index = (await etcd.set("/a", "1")).index
            async for _ in etcd.watch("/a", after=index - 1):
                break
            await asyncio.sleep(0)
            assert [one for one in etcd._connections._all if one.is_stream and one.is_usable] == []

    asyncio.run(work())


def test_a_member_that_closes_during_the_tls_handshake_is_reported_with_a_reason() -> None:
    async def close(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1)
        writer.close()

    async def work() -> None:
        server = await asyncio.start_server(close, "127.0.0.1", 0)
        async with server, AsyncClient(f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}") as etcd:
            await etcd.get("/a")

    with pytest.raises(Unavailable, match="Connection reset"):
        asyncio.run(work())


def connected(transport: Mock) -> Connection:
    """It has sent a request."""
    transport.is_closing.return_value = False
    transport.get_extra_info().fileno.return_value = 0
    connection = Connection()
    connection.connection_made(transport)
    connection.send(b"", Answer())
    return connection


@pytest.mark.parametrize("is_waiting", [False, True])
def test_a_connection_that_has_ended_says_why_at_once(is_waiting: bool) -> None:
    async def scenario() -> None:
        lost, closed = connected(Mock()), connected(Mock())
        receiving = asyncio.gather(lost.receive(10), closed.receive(10), return_exceptions=True)
        if is_waiting:
            await asyncio.sleep(1)
        lost.connection_lost(OSError("reset"))
        closed.close()
        closed.connection_lost(None)
        assert [*map(str, await receiving)] == ["reset", "closed by the caller"]
        with pytest.raises(ConnectionFailed) as refused:
            lost.send(b"", Answer())
        assert not refused.value.sent

    in_simulated_time(scenario())


def test_an_answer_that_arrives_in_parts_wakes_its_reader_for_each() -> None:
    async def scenario() -> None:
        connection = connected(Mock())
        receiving = asyncio.create_task(connection.receive(10))
        await asyncio.sleep(1)
        connection.data_received(b"HTTP/1.1")
        connection.data_received(b" 200 OK")
        await receiving
        await connection.receive(10)
        with pytest.raises(ConnectionFailed, match="no answer in time"):
            await connection.receive(10)

    in_simulated_time(scenario())


def test_events_that_nobody_reads_stay_on_the_server() -> None:
    async def scenario() -> None:
        transport = Mock()
        connection = connected(transport)
        connection.is_stream = True
        connection.data_received(b"HTTP/1.1")
        transport.pause_reading.assert_called_once()

    in_simulated_time(scenario())


def test_requests_can_wait_for_their_turn_in_one_event_loop_after_another(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(aio_connections, "REQUESTS_AT_ONCE", 1)
    etcd = AsyncClient("http://127.0.0.1:1")

    async def scenario() -> None:
        failures = await asyncio.gather(etcd.get("/a"), etcd.get("/b"), return_exceptions=True)
        assert [*map(type, failures)] == [Unavailable] * 2

    for _ in range(2):
        asyncio.run(scenario())
