"""Translates between HTTP with JSON and `Dispatch` (etcd 3.5, etcdserverpb/gw; grpc-gateway 1.16)."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from etcdpy.http.app import Route
from etcdpy.http.fast_lane import Answer, NotSimple, Reply
from etcdpy.http.request import BodyTooLarge, Handler, Request
from etcdpy.http.responses import Response, http_error
from etcdpy.http.stream import Stream
from etcdpy.login.credentials import Credentials
from etcdpy.v3.commands import Operation
from etcdpy.v3.errors import REQUEST_TOO_LARGE, RequestError
from etcdpy.v3.gateway import responses
from etcdpy.v3.gateway.json_codec import codec_of
from etcdpy.v3.gateway.key_values import result_parts, result_text
from etcdpy.v3.gateway.outbox import ChunkedStream, Outbox
from etcdpy.v3.gateway.requests import Limits, decode, decode_all
from etcdpy.v3.gateway.single_keys import simple_put, simple_range
from etcdpy.v3.rpc import methods
from etcdpy.v3.rpc.call import Call
from etcdpy.v3.rpc.dispatch import Dispatch
from etcdpy.v3.rpc.kv_requests import KEY_METHODS, command_of
from etcdpy.v3.rpc.methods import METHODS, Method
from etcdpy.v3.schema.kinds import Fields

PREFIXES: Final = ("/v3/", "/v3beta/")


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
        handlers: dict[str, Handler] = {route: self._handler(method) for method in METHODS for route in method.routes}
        handlers[""] = _not_found
        return {
            f"{prefix}{path}": Route((), handler, redirect_status=307)
            for prefix in PREFIXES
            for path, handler in handlers.items()
        }

    def prepare(self, method: str, path: str) -> Answer | None:
        """For the fast lane. Returns None if the request needs a task."""
        return self._direct.get(path) if method == "POST" else None

    def _header(self, revision: int) -> str:
        return f'{{{self._ids},"revision":"{revision}","raft_term":"{self._dispatch.term}"}}'

    # The fast lane

    def _answer_directly(self, method: Method) -> Answer:
        def answer(body: bytes, credentials: Credentials, reply: Reply) -> None:
            try:
                command, serializable = self._command(method, body)
            except RequestError as refusal:
                reply(self._refuse(method, refusal))
                return
            if not self._dispatch.has_small_result(command):
                raise NotSimple  # the fast lane has no backpressure within a response
            token = credentials.authorization.decode("utf-8", "surrogateescape")
            call = Call(token, credentials.common_name, credentials.address, False, True)
            self._dispatch.kv(method, command, serializable, call, lambda result: reply(self._whole(result)))

        return answer

    def _command(self, method: Method, body: bytes) -> tuple[Operation, bool]:
        simple: Operation | None = None
        if len(body) <= self._limits.request_bytes:
            simple = (
                simple_put(body) if method is methods.PUT else simple_range(body) if method is methods.RANGE else None
            )
        if simple is not None:
            return simple, False
        return command_of(method, decode(codec_of(method.request), body, self._limits))

    def _whole(self, result: Any) -> Response:
        if isinstance(result, RequestError):
            return responses.error(result.kind)
        return responses.whole(result_text(result, self._header(result.revision)))

    def _refuse(self, method: Method, refusal: RequestError) -> Response:
        self._dispatch.refused(method, refusal.kind.code)
        return responses.error(refusal.kind)

    # All other requests

    def _handler(self, method: Method) -> Handler:
        async def handle(request: Request) -> Response | Stream:
            if request.method != "POST":
                return http_error(405, "Method Not Allowed")
            call = Call(request.authorization, request.common_name, request.address, False, True)
            try:
                self._dispatch.refuse_early(method, call)
                body = await request.read(self._limits.body_bytes)
            except (BodyTooLarge, RequestError) as error:
                kind = error.kind if isinstance(error, RequestError) else REQUEST_TOO_LARGE
                self._dispatch.refused(method, kind.code)
                return responses.stream_error(kind) if method.streams_responses else responses.error(kind)
            codec = codec_of(method.request)
            try:
                requests = (
                    decode_all(codec, body, self._limits)
                    if method.streams_requests
                    else [decode(codec, body, self._limits)]
                )
            except RequestError as refusal:
                return self._refuse(method, refusal)
            if method.streams_responses:
                return await self._stream(method, requests, call)
            return await self._unary(method, requests[0], call)

        return handle

    async def _unary(self, method: Method, request: Fields, call: Call) -> Response | Stream:
        finished: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        cancel = self._dispatch.unary(
            method, request, call, lambda one: None if finished.done() else finished.set_result(one)
        )
        try:
            result = await finished
        finally:
            if cancel is not None:
                cancel()
        if isinstance(result, RequestError):
            return responses.error(result.kind)
        if method in KEY_METHODS:
            return responses.sliced(result_parts(result, self._header(result.revision)))
        return responses.sliced(codec_of(method.response).slices(result))

    async def _stream(self, method: Method, requests: list[Fields], call: Call) -> Response | Stream:
        """The first response decides the HTTP status."""
        outbox = Outbox(codec_of(method.response))
        session = self._dispatch.open(method, call, outbox)
        for request in requests:
            session.receive(request)
        session.end_of_requests()
        try:
            has_response = await outbox.has_response()
        except asyncio.CancelledError:
            session.close()
            raise
        if not has_response and outbox.error is not None:
            return responses.stream_error(outbox.error.kind)
        return ChunkedStream(outbox, session)


async def _not_found(request: Request) -> Response:
    return http_error(404, "Not Found")
