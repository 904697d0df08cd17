"""The peer port has two servers: ours, and aiohttp for raft's endpoints, which `cluster` brings along.

Ours reads every head, because a proxy may send any request on a connection that it has used before. A request of raft
takes its connection to aiohttp for good, and ends it. So aiohttp needs no limits for heads, which its public API
doesn't have: the only head that it answers has passed ours.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress

from aiohttp import web
from aiohttp.http import HttpProcessingError

from cluster.transport.handler import is_endpoint
from etcdpy.server.http.app import App
from etcdpy.server.http.parser import RequestParser
from etcdpy.server.http.server import Server

AiohttpHandler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]

LINGER_SECONDS = 0.5


def _has_no_input(record: logging.LogRecord) -> bool:
    """The errors of aiohttp's parser quote its input, which may have credentials."""
    return not (record.exc_info and isinstance(record.exc_info[1], (HttpProcessingError, web.RequestPayloadError)))


_aiohttp_log = logging.getLogger("aiohttp.server.raft")
_aiohttp_log.addFilter(_has_no_input)


class _RaftConnection(web.RequestHandler):
    async def start(self) -> None:
        """The task of the connection. If it ended as cancelled, it would keep aiohttp's frame, which refers to it."""
        with suppress(asyncio.CancelledError):
            await super().start()


class PeerPort:
    """A protocol factory. `raft` adds raft's endpoints to a handler for all other requests."""

    def __init__(self, pages: App, raft: Callable[[AiohttpHandler], AiohttpHandler]) -> None:
        self.pages = Server(pages, clients=False)
        self.pages.port.other_server = self._server_of
        self.raft = web.Server(raft(_not_found), handler_cancellation=True)

    def __call__(self) -> asyncio.Protocol:
        return self.pages()

    def _server_of(self, request: RequestParser) -> asyncio.Protocol | None:
        if not is_endpoint(request.target.partition("?")[0]):
            return None
        return _RaftConnection(
            self.raft,
            loop=asyncio.get_running_loop(),
            logger=_aiohttp_log,
            access_log=None,  # type: ignore[arg-type]  # documented, but not in the annotation
            auto_decompress=False,
            lingering_time=LINGER_SECONDS,
        )

    async def shutdown(self, seconds: float) -> None:
        self.raft.pre_shutdown()
        await asyncio.gather(self.pages.shutdown(seconds), self.raft.shutdown(seconds))


async def _not_found(request: web.BaseRequest) -> web.StreamResponse:
    response = web.Response(status=404, text="404 page not found\n")
    response.force_close()
    return response
