"""Translates between HTTP with JSON and `Dispatch` (etcd 3.5, etcdserverpb/gw; grpc-gateway 1.16)."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from functools import partial
from typing import Any, Final

from cluster.errors import without_frames
from etcdpy.base.protocol import methods
from etcdpy.base.protocol.kinds import Fields
from etcdpy.base.protocol.methods import METHODS, Method
from etcdpy.base.protocol.status import StatusError
from etcdpy.server.grpc.head import parse_timeout
from etcdpy.server.http.app import Route
from etcdpy.server.http.direct import Answer, Reply
from etcdpy.server.http.request import BodyTooLarge, Request
from etcdpy.server.http.responses import Response, http_error
from etcdpy.server.http.stream import LargeResponse, Stream
from etcdpy.server.http.websocket import WebSocket, WebSocketHandler
from etcdpy.server.login.credentials import Credentials
from etcdpy.server.process.work import Work, resolve
from etcdpy.server.v3.errors import (
    INVALID_ARGUMENT,
    REQUEST_TOO_LARGE,
    TOO_MANY_REQUESTS,
    UNKNOWN,
    ErrorKind,
    RequestError,
)
from etcdpy.server.v3.gateway import responses
from etcdpy.server.v3.gateway.json_codec import codec_of
from etcdpy.server.v3.gateway.key_values import result_parts, result_text
from etcdpy.server.v3.gateway.open_body import OpenBody
from etcdpy.server.v3.gateway.outbox import ChunkedStream, Outbox
from etcdpy.server.v3.gateway.requests import Limits, decode, requests_in
from etcdpy.server.v3.gateway.websocket import BEARER, serve_stream, token_of, unless_closed
from etcdpy.server.v3.rpc.call import Call
from etcdpy.server.v3.rpc.dispatch import Dispatch
from etcdpy.server.v3.rpc.kv_requests import KEY_METHODS, command_of
from etcdpy.server.v3.rpc.streams import run_for

PREFIXES: Final = ("/v3/", "/v3beta/")
DEADLINE_EXCEEDED: Final = ErrorKind(4, "context deadline exceeded")


class Gateway:
    def __init__(self, dispatch: Dispatch, limits: Limits) -> None:
        header = dispatch.header()
        self._dispatch = dispatch
        self._limits = limits
        self._ids = f'"cluster_id":"{header["cluster_id"]}","member_id":"{header["member_id"]}"'
        self._direct = {
            f"{prefix}{one.routes[0]}": self._answer_directly(one) for prefix in PREFIXES for one in KEY_METHODS
        }

    def routes(self) -> dict[str, Route]:
        routes = {"": Route((), _not_found, redirect_status=307)}
        for method in METHODS:
            websocket = WebSocketHandler(partial(self._serve_websocket, method), (BEARER,), self._limits.body_bytes)
            route = Route((), partial(self._handle, method), redirect_status=307, websocket=websocket)
            routes.update(dict.fromkeys(method.routes, route))
        return {f"{prefix}{path}": route for prefix in PREFIXES for path, route in routes.items()}

    def prepare(self, method: str, path: str) -> Answer | None:
        """Returns None if the request needs a task."""
        return self._direct.get(path) if method == "POST" else None

    def _header(self, revision: int) -> str:
        return f'{{{self._ids},"revision":"{revision}","raft_term":"{self._dispatch.node.term}"}}'

    # Without a task

    def _answer_directly(self, method: Method) -> Answer:
        codec, name = codec_of(method.request), method.path.rpartition("/")[2]

        def answer(body: bytes, credentials: Credentials, work: Work, reply: Reply) -> None:
            work.name(name)
            token = credentials.authorization.decode("utf-8", "surrogateescape")
            call = Call(token, credentials.common_name, credentials.address, False, True, work=work)
            try:
                self._dispatch.refuse_early(method, call)
                command, serializable = command_of(method, decode(codec, body, self._limits))
            except RequestError as refusal:
                reply(self._refuse(method, refusal))
                return
            self._dispatch.kv(method, command, serializable, call, lambda result: reply(self._response(result, work)))

        return answer

    def _response(self, result: Any, work: Work) -> Response | LargeResponse:
        if isinstance(result, RequestError):
            return responses.error(result.kind)
        header = self._header(result.revision)
        text = result_text(result, header)
        return responses.sliced(result_parts(result, header), work) if text is None else responses.whole(text)

    def _refuse(self, method: Method, refusal: RequestError) -> Response:
        self._dispatch.refused(method, refusal.kind.code)
        is_first_message = method.streams_responses and refusal.kind.code not in (INVALID_ARGUMENT, UNKNOWN)
        return responses.stream_error(refusal.kind) if is_first_message else responses.error(refusal.kind)

    # All other requests

    async def _handle(self, method: Method, request: Request) -> Response | Stream:
        if request.method != "POST":
            return http_error(405, "Method Not Allowed")
        call = _call_of(request, request.authorization)
        try:
            self._dispatch.refuse_early(method, call)
            seconds = _timeout_of(request)
            if method.streams_requests and request.next_piece is not None:
                request.work.make_endless()
                rest = OpenBody(method, request.next_piece, self._limits, call.work)
                requests = await rest.next_requests()
                return await self._stream(method, requests, call, seconds, rest)
            body = await request.read(self._limits.body_bytes)
            requests = await self._requests_in(method, body, call.work)
        except BodyTooLarge:
            return self._refuse(method, RequestError(REQUEST_TOO_LARGE))
        except RequestError as refusal:
            return self._refuse(method, refusal)
        if _may_last(method):
            request.work.make_endless()
        if method.streams_responses:
            return await self._stream(method, requests, call, seconds)
        result = await self._unary(method, requests[0], call, seconds)
        if isinstance(result, RequestError):
            return responses.error(result.kind)
        return await call.work.in_turn(partial(responses.sliced, self._parts(method, result), call.work))

    async def _requests_in(self, method: Method, body: bytes, work: Work) -> list[Fields]:
        """Raises RequestError."""
        requests = await requests_in(method, body, self._limits, work)
        if _may_last(method) and not work.make_lasting(len(body)):
            raise RequestError(TOO_MANY_REQUESTS)
        return requests

    async def _unary(self, method: Method, request: Fields, call: Call, seconds: float | None = None) -> Any:
        """The response, or a RequestError. The end of the work, which follows, cancels a call that is too late."""
        if seconds == 0:
            self._dispatch.refused(method, DEADLINE_EXCEEDED.code)
            return RequestError(DEADLINE_EXCEEDED)
        loop = asyncio.get_running_loop()
        finished: asyncio.Future[Any] = loop.create_future()
        if seconds is not None:
            call.work.cancel_at_end(loop.call_later(seconds, resolve, finished, RequestError(DEADLINE_EXCEEDED)))
        await call.work.in_turn(partial(self._dispatch.unary, method, request, call, partial(resolve, finished)))
        result = await finished
        if isinstance(result, RequestError):
            call.work.fail(result.kind.code)
        return result

    def _parts(self, method: Method, result: Any) -> Iterator[str]:
        if method in KEY_METHODS:
            return result_parts(result, self._header(result.revision))
        return codec_of(method.response).slices(result)

    async def _stream(
        self, method: Method, requests: list[Fields], call: Call, seconds: float | None, rest: OpenBody | None = None
    ) -> Response | Stream:
        """The first response decides the HTTP status."""
        outbox = Outbox(codec_of(method.response), call.work)
        session = self._dispatch.open(method, call, outbox)
        if seconds is not None:
            too_late = RequestError(DEADLINE_EXCEEDED)
            call.work.cancel_at_end(asyncio.get_running_loop().call_later(seconds, outbox.finish, too_late))
        for request in requests:
            session.receive(request)
        if rest is None:
            session.end_of_requests()
        else:
            call.work.cancel_at_end(run_for(outbox, rest.pass_on(session, outbox)))
        try:
            has_response = await outbox.has_response()
        except asyncio.CancelledError:
            session.close()
            raise
        if not has_response and outbox.error is not None:
            session.close()
            return responses.stream_error(outbox.error.kind)
        return ChunkedStream(outbox, session)

    async def _serve_websocket(self, method: Method, request: Request, socket: WebSocket) -> None:
        """A unary method has one message in each direction. If the client closes the socket, the call is cancelled."""
        call = _call_of(request, token_of(request))
        if method.streams_responses:
            await serve_stream(self._dispatch, method, call, socket, self._limits)
            return
        message = await socket.receive()
        if message is None:
            return
        try:
            (fields,) = await self._requests_in(method, message, call.work)
        except RequestError as refusal:
            self._dispatch.refused(method, refusal.kind.code)
            result: Any = without_frames(refusal)
        else:
            result = await unless_closed(socket, self._unary(method, fields, call))
        if isinstance(result, RequestError):
            await socket.send([responses.error(result.kind).body])
        elif result is not None:
            await socket.send(responses.slices_of(self._parts(method, result)))


def _may_last(method: Method) -> bool:
    return method.waits or (method.streams_responses and method is not methods.LEASE_KEEP_ALIVE)


def _timeout_of(request: Request) -> float | None:
    """Raises RequestError."""
    value = request.headers.get("Grpc-Timeout")
    try:
        return parse_timeout(value.encode("utf-8", "surrogateescape")) if value else None
    except StatusError:
        raise RequestError(ErrorKind(INVALID_ARGUMENT, f"invalid grpc-timeout: {value!r:.100}")) from None


def _call_of(request: Request, token: str | None) -> Call:
    """Headers with the prefix `Grpc-Metadata-` are gRPC's metadata."""
    metadata = request.headers
    requires_leader = metadata.get("Grpc-Metadata-Hasleader") == "true"
    token = metadata.get("Grpc-Metadata-Token") or token
    return Call(token, request.common_name, request.address, requires_leader, True, work=request.work)


async def _not_found(request: Request) -> Response:
    return http_error(404, "Not Found")
