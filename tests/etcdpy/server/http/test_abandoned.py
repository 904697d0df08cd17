"""An overloaded member drops the requests of clients that have left, and only those."""

import asyncio
import contextlib
import re

import pytest

from etcdpy.server.http import abandoned
from etcdpy.server.http.responses import Response
from tests.etcdpy.server.http.test_connection import open_transport, server_of
from tests.support.http_fakes import request_bytes
from tests.support.simulated_time import in_simulated_time
from tests.support.waiting import until

MEDIUM, LARGE = (request_bytes("PUT", "/", "a" * size, closes=False) for size in (100_000, 1_000_000))
UPLOADS = {"read to its end": MEDIUM, "paused": LARGE, "pipelined": MEDIUM * 8}


@pytest.fixture(autouse=True)
def tolerate_one(monkeypatch):
    monkeypatch.setattr(abandoned, "TOLERATED_CONNECTIONS", 1)


@contextlib.asynccontextmanager
async def two_waiting(data):
    """Yields the server, the event that ends its overload, and two clients that have sent `data`."""
    recovered = asyncio.Event()

    async def handler(request):
        await recovered.wait()
        await request.read(len(LARGE))
        return Response(200, "", b"done")

    server = server_of(handler)
    async with await asyncio.get_running_loop().create_server(server, "127.0.0.1", 0) as listener:
        clients = [await asyncio.open_connection(*listener.sockets[0].getsockname()) for _ in range(2)]
        try:
            for _, writer in clients:
                writer.write(data)
            await until(lambda: sum(one.share.requests for one in server.connections()) == 2, "two requests")
            async with asyncio.timeout(30):
                yield server, recovered, clients
        finally:
            for one in (*server.connections(), *(writer.transport for _, writer in clients)):
                one.abort()


@pytest.mark.parametrize("upload", UPLOADS)
def test_a_closed_client_is_dropped_and_a_half_closed_one_gets_intact_responses(upload):
    async def scenario():
        async with two_waiting(UPLOADS[upload]) as (server, recovered, [(_, gone), (reader, writer)]):
            gone.transport.abort()
            writer.write_eof()
            await until(lambda: len(server.connections()) == 1, "a dropped connection")
            recovered.set()
            count = UPLOADS[upload].count(b"PUT")
            assert re.fullmatch(rb"(HTTP/1.1 200 OK\r\n(.+\r\n)+\r\ndone){%d}" % count, await reader.read())

    asyncio.run(scenario())


async def answer_late(request):
    await asyncio.sleep(1000)
    return Response(200, "")


async def wait_for_a_lock(request):
    request.work.make_endless()
    return await answer_late(request)


@pytest.mark.parametrize(
    ("handler", "clients", "seconds", "expected"),
    [
        (answer_late, 2, 1, b"HT"),
        (answer_late, 2, 900, b"HTTP/1."),
        (answer_late, 1, 9, b""),
        (wait_for_a_lock, 2, 9, b""),
    ],
)
def test_probes_back_off_and_spare_a_few_clients_and_endless_calls(handler, clients, seconds, expected):
    async def scenario():
        server = server_of(handler)
        connections = [server() for _ in range(clients)]
        for connection in connections:
            connection.connection_made(open_transport())
            connection.data_received(MEDIUM * 3)
        await asyncio.sleep(seconds)
        for connection in connections:
            assert b"".join(call.args[0] for call in connection.link.transport.write.call_args_list) == expected
            connection.connection_lost(None)

    in_simulated_time(scenario())


@pytest.mark.parametrize("begin", [lambda one: one.upgrade(), lambda one: one.begin_stream("")])
def test_no_probe_interrupts_a_websocket_or_a_stream(begin, monkeypatch):
    monkeypatch.setattr(abandoned, "TOLERATED_CONNECTIONS", 0)

    async def scenario():
        connection = server_of(answer_late)()
        connection.connection_made(transport := open_transport())
        connection.data_received(MEDIUM * 3)
        await asyncio.sleep(abandoned.CHECK_SECONDS / 2)
        begin(connection)
        transport.write.reset_mock()
        await asyncio.sleep(9)
        assert not transport.write.called
        connection.connection_lost(None)

    in_simulated_time(scenario())


def test_a_request_after_a_streamed_response_is_probed(monkeypatch):
    monkeypatch.setattr(abandoned, "TOLERATED_CONNECTIONS", 0)

    async def scenario():
        connection = server_of(answer_late)()
        connection.connection_made(transport := open_transport())
        connection.begin_stream("")
        connection.finish()
        connection.data_received(MEDIUM * 3)
        await asyncio.sleep(0.5)
        transport.write.assert_called_with(b"H")
        connection.connection_lost(None)

    in_simulated_time(scenario())
