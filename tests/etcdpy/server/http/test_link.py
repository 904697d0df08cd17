"""The stop asks each link for its progress, also one whose connection has just ended."""

import asyncio

import pytest
import uvloop

from etcdpy.server.http.link import Link
from tests.support.tls_ports import Server
from tests.support.waiting import until


@pytest.mark.parametrize("runner", [uvloop.run, asyncio.run], ids=["uvloop", "asyncio"])
def test_a_tls_connection_that_was_closed_twice_has_nothing_unsent(runner, tmp_path, monkeypatch):
    class ClosesTwice(asyncio.Protocol):
        def connection_made(self, transport):
            self.link = Link(transport)
            transport.close()
            transport.close()

        def connection_lost(self, exc):
            ended.append(self.link)
            del self.link

    async def scenario():
        client = server.connect()
        await client.send(await client.last_message(b"request"))
        await client.read_to_close_notify()
        client.socket.close()
        await until(lambda: ended)
        assert ended.pop().progress() == (0, 0)

    server, ended = Server(tmp_path, runner, monkeypatch), []
    server.run(scenario, ClosesTwice)
