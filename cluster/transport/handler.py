"""The HTTP endpoints `/raft/*` on the peer port. All other requests go to the caller's handler.

aiohttp parses the request heads. After status 101, the transport takes the connection over. The calling member sends
nothing between its request and status 101. The listener limits the time and size of request heads.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from aiohttp import web

from cluster.transport.handshake import (
    ETCDS_STREAMS,
    IS_ETCD,
    MISMATCH,
    NOT_A_STREAM,
    SNAPSHOT_PATH,
    STREAM_PATH,
    UPGRADE,
    Refusal,
)
from cluster.transport.transport import Transport

Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]


def is_endpoint(path: str) -> bool:
    """Whether `peer_handler` answers this path itself. Each such request is the last one of its connection."""
    return path in (STREAM_PATH, SNAPSHOT_PATH) or path.startswith(ETCDS_STREAMS)


def peer_handler(transport: Transport, extra: Handler) -> Handler:
    """Create a handler for aiohttp's low-level server that accepts Raft streams and snapshots from peers.

    `extra` handles all other paths. Call `Transport.stop` before the server's `shutdown`, which would otherwise wait
    for the open streams.
    """

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        if request.path == STREAM_PATH:
            return await _stream(transport, request)
        if request.path == SNAPSHOT_PATH:
            return await _snapshot(transport, request)
        if request.path.startswith(ETCDS_STREAMS):  # not 403 or 410: etcd would stop, as if it was removed
            return _refuse(transport.refused(Refusal(MISMATCH, IS_ETCD), request.remote))
        return await extra(request)

    return handle


async def _stream(transport: Transport, request: web.BaseRequest) -> web.StreamResponse:
    if request.method != "GET" or request.headers.get("Upgrade", "").lower() != UPGRADE:
        refusal, is_from_member = Refusal(400, NOT_A_STREAM), "X-Server-From" in request.headers
        return _refuse(transport.refused(refusal, request.remote) if is_from_member else refusal)
    verdict = transport.check(request.headers, request.remote, request.get_extra_info("peercert"))
    if isinstance(verdict, Refusal):
        return _refuse(verdict)
    headers = {"Connection": "Upgrade", "Upgrade": UPGRADE, **transport.response_headers(verdict)}
    response = web.StreamResponse(status=101, headers=headers)
    with contextlib.suppress(ConnectionResetError):
        await response.prepare(request)
    connection = request.transport
    if connection is not None and not connection.is_closing():  # otherwise the peer has closed the connection
        await transport.accept_stream(verdict, connection, request.protocol).closed
    return response


async def _snapshot(transport: Transport, request: web.BaseRequest) -> web.StreamResponse:
    length = request.content_length
    if request.method != "POST" or length is None:
        return _refuse(Refusal(400, "not a snapshot request"))
    verdict = transport.check(request.headers, request.remote, request.get_extra_info("peercert"))
    if isinstance(verdict, Refusal):
        return _refuse(verdict)
    failure = await transport.receive_snapshot(verdict, _Body(request), length)
    if failure is not None:
        return _refuse(failure)
    return _last_response(web.Response())


class _Body:
    """A request's body for `snapshots.receive_snapshot`. The first read answers `Expect: 100-continue`, unless a
    proxy has done that, and removed the header: nginx would take a second status 100 for the final response."""

    def __init__(self, request: web.BaseRequest) -> None:
        self._request = request
        self._asked = "Expect" not in request.headers

    async def readexactly(self, n: int, /) -> bytes:
        if not self._asked and self._request.transport is not None:
            self._asked = True
            self._request.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        try:
            return await self._request.content.readexactly(n)
        except web.RequestPayloadError:
            raise asyncio.IncompleteReadError(b"", n) from None


def _refuse(refusal: Refusal) -> web.Response:
    """The reason is also in the status line, because the other member does not read the body."""
    return _last_response(web.Response(status=refusal.status, reason=refusal.reason, text=refusal.reason))


def _last_response(response: web.Response) -> web.Response:
    response.force_close()
    return response
