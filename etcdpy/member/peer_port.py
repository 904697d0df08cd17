"""The peer port has two servers: aiohttp for raft's endpoints, which `cluster` brings along, and ours for the pages.

The first head of a connection chooses one of them for good. That works because each of raft's requests has a connection
of its own, and ends it. So aiohttp needs no limits for heads, which its public API doesn't have: its only head has
passed ours.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import cast

from aiohttp import web

from etcdpy.http import head as heads
from etcdpy.http.app import App
from etcdpy.http.head import Head
from etcdpy.http.parser import RequestParser
from etcdpy.http.request import BadRequest
from etcdpy.http.server import Server
from etcdpy.process.record import REFUSALS
from etcdpy.process.scheduler import Share

AiohttpHandler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]

RAFT = b"/raft/"
LINGER_SECONDS = 0.5


class PeerPort:
    """A protocol factory. `raft` adds raft's endpoints to a handler for all other requests."""

    def __init__(self, pages: App, raft: Callable[[AiohttpHandler], AiohttpHandler]) -> None:
        self.pages = Server(pages, clients=False)
        self.raft = web.Server(
            raft(_not_found),
            handler_cancellation=True,
            access_log=None,
            auto_decompress=False,
            lingering_time=LINGER_SECONDS,
        )
        self.undecided: set[asyncio.Transport] = set()

    def __call__(self) -> asyncio.Protocol:
        return _FirstHead(self)

    async def shutdown(self, seconds: float) -> None:
        for transport in list(self.undecided):
            transport.abort()
        self.raft.pre_shutdown()
        await asyncio.gather(self.pages.shutdown(seconds), self.raft.shutdown(seconds))


async def _not_found(request: web.BaseRequest) -> web.StreamResponse:
    response = web.Response(status=404, text="404 page not found\n")
    response.force_close()
    return response


class _FirstHead(asyncio.Protocol):
    """A connection's protocol until its first head is complete, or is refused."""

    def __init__(self, port: PeerPort) -> None:
        self._port = port
        self._head = Head()
        self._share = Share()
        self._transport: asyncio.Transport
        self._timer: asyncio.TimerHandle

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's class is not a subclass of it
        self._share.connect(self._transport, self._transport.abort, is_client=False)
        self._timer = asyncio.get_running_loop().call_later(heads.HEAD_SECONDS, self._is_late)
        self._port.undecided.add(self._transport)

    def data_received(self, data: bytes) -> None:
        before = len(self._head.data)
        try:
            rest = self._head.add(data)
            if rest is None:
                self._share.memory.unparsed.update(self._share, len(self._head.data))
                return
            head = bytes(self._head.data)
            is_raft = head.partition(b" ")[2].startswith(RAFT) and _suits_aiohttp(head)
        except BadRequest:  # our server finds the same, and responds
            head, rest, is_raft = bytes(self._head.data[:before]), data, False
        self.connection_lost(None)  # for this protocol
        protocol = self._port.raft() if is_raft else self._port.pages()
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)
        protocol.data_received(head + rest)

    def _is_late(self) -> None:
        REFUSALS["stalled"] += 1
        self._transport.close()

    def connection_lost(self, exc: Exception | None) -> None:
        self._timer.cancel()
        self._port.undecided.discard(self._transport)
        self._share.memory.unparsed.update(self._share, 0)
        self._share.disconnect()


def _suits_aiohttp(head: bytes) -> bool:
    """aiohttp logs each head that it refuses, with its text. No member sends such a one. Raises BadRequest."""
    request = RequestParser(head)
    names = [name.lower() for name, _ in request.headers]
    is_plain = request.method in ("GET", "POST") and request.target.isascii() and len(head) <= heads.MAX_HEADER_BYTES
    return is_plain and "host" in names and len(set(names)) == len(names)
