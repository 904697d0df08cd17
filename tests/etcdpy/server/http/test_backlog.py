"""Pipelined and abandoned requests share a memory limit. Ordinary uploads only wait."""

import asyncio
from functools import partial

import pytest

from etcdpy.server.http import backlog
from etcdpy.server.http.responses import Response
from tests.etcdpy.server.http.test_connection import open_transport, server_of
from tests.support.http_fakes import request_bytes
from tests.support.simulated_time import in_simulated_time

LARGE = request_bytes("PUT", "/", "a" * 100_000, closes=False)
SMALL = request_bytes("PUT", "/", "a", closes=False)
CHUNKED = b"PUT / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n186a0\r\n" + b"a" * 100_000 + b"\r\n"
LAST_CHUNK = b"0\r\n\r\n"


@pytest.fixture(autouse=True)
def room_for_twenty(monkeypatch):
    monkeypatch.setattr(backlog, "BACKLOG_BYTES", 20 * len(LARGE))


async def overloaded(request):
    body = await request.read(10 << 20)
    await asyncio.sleep(0.05 if body == b"a" else 1000)
    return Response(200, "")


def closed(*clients):
    """Connects the clients in order, and returns the indexes of those that the server has disconnected."""

    async def scenario():
        server, connections = server_of(overloaded), []
        for client in clients:
            connections.append(server())
            connections[-1].connection_made(open_transport())
            client(connections[-1])
            await asyncio.sleep(0.02)
        await asyncio.sleep(1)
        found.extend(index for index, one in enumerate(connections) if one.link.transport.abort.called)
        for connection in connections:
            connection.connection_lost(None)

    found = []
    in_simulated_time(scenario())
    return found


def send(data, connection):
    connection.data_received(data)


def abandon(data, connection):
    connection.data_received(data)
    asyncio.get_running_loop().call_later(0.5, connection.eof_received)


def leave_unparsed(data, connection):
    connection.pause_writing()
    connection.data_received(data)


@pytest.mark.parametrize(
    "client",
    [
        partial(send, LARGE * 2),
        partial(abandon, LARGE),
        partial(abandon, CHUNKED + LAST_CHUNK),
        partial(leave_unparsed, LARGE * 2),
        partial(leave_unparsed, CHUNKED + LAST_CHUNK + LARGE),
    ],
)
def test_the_connections_that_have_waited_longest_are_closed(client):
    assert closed(*[client] * 25) == [0, 1, 2, 3, 4]


@pytest.mark.parametrize(
    "client",
    [
        partial(send, LARGE),
        partial(send, LARGE[:-1]),
        partial(send, LARGE + SMALL),
        partial(send, SMALL * 1000),
        partial(leave_unparsed, LARGE),
        partial(leave_unparsed, CHUNKED),
    ],
)
def test_ordinary_uploads_and_pipelines_that_progress_survive_a_flood(client):
    found = closed(client, *[partial(send, LARGE * 2)] * 30)
    assert found[0] == 1


def test_a_half_closed_request_above_the_limit_is_not_dropped():
    assert closed(partial(abandon, request_bytes("PUT", "/", "a" * 3_000_000))) == []
