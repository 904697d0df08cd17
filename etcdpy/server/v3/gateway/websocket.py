"""Runs a call over a websocket, as etcd's grpc-websocket-proxy does: each response is one message in JSON."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from functools import partial
from typing import Any, Final

from cluster.errors import without_frames
from etcdpy.base.protocol.methods import Method
from etcdpy.server.http.request import Request
from etcdpy.server.http.websocket import WebSocket, fragments, text_frame
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.gateway.json_codec import codec_of
from etcdpy.server.v3.gateway.outbox import Frames, Outbox
from etcdpy.server.v3.gateway.requests import Limits, requests_in
from etcdpy.server.v3.rpc.call import Call, Session
from etcdpy.server.v3.rpc.dispatch import Dispatch

BEARER: Final = "Bearer"


def token_of(request: Request) -> str | None:
    """A browser can't set headers, so it sends the subprotocols `Bearer` and its token."""
    first, _, token = request.headers.get("Sec-WebSocket-Protocol", "").partition(",")
    return token.strip() if first.strip() == BEARER else request.authorization


async def serve_stream(dispatch: Dispatch, method: Method, call: Call, socket: WebSocket, limits: Limits) -> None:
    outbox = Outbox(codec_of(method.response), call.work)
    session = dispatch.open(method, call, outbox)
    reading = asyncio.create_task(_read(method, socket, session, outbox, limits))
    try:
        await outbox.pass_on(Frames(socket.client, text_frame, lambda slices: fragments(slices())))
    finally:
        session.close()
        reading.cancel()
        await asyncio.gather(reading, return_exceptions=True)


async def unless_closed(socket: WebSocket, work: Awaitable[Any]) -> Any:
    """The result of the work, or None if the client has gone before."""

    async def closed() -> None:
        while await socket.receive() is not None:
            pass

    working, closing = asyncio.ensure_future(work), asyncio.create_task(closed())
    try:
        await asyncio.wait((working, closing), return_when=asyncio.FIRST_COMPLETED)
        return working.result() if working.done() else None
    finally:
        working.cancel()
        closing.cancel()
        await asyncio.gather(working, closing, return_exceptions=True)


async def _read(method: Method, socket: WebSocket, session: Session, outbox: Outbox, limits: Limits) -> None:
    error = None
    try:
        while (message := await socket.receive()) is not None:
            socket.client.work.share.count_request()
            for request in await requests_in(method, message, limits, socket.client.work):
                await socket.client.work.in_turn(partial(session.receive, request))
            await outbox.wants_requests.wait()
            await outbox.drained()
    except RequestError as refusal:
        error = without_frames(refusal)
    finally:
        outbox.finish(error)
        session.close()
