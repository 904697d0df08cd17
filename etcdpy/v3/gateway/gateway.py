"""Translates between HTTP with JSON and the services of the v3 API (etcd 3.5, etcdserverpb/gw; grpc-gateway 1.16)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, TypeAlias

from etcdpy.cluster_service import awaited
from etcdpy.golang.json_values import JsonError, loads, loads_each
from etcdpy.http.app import Route
from etcdpy.http.fast_lane import Answer, NotSimple, Reply
from etcdpy.http.request import BodyTooLarge, Request
from etcdpy.http.responses import Response, http_error
from etcdpy.http.stream import Client, Stream
from etcdpy.http.wire import Framing, chunk, last_chunk
from etcdpy.login.credentials import Credentials
from etcdpy.v3.checks import MAX_NESTED_OPERATIONS
from etcdpy.v3.errors import (
    INVALID_ARGUMENT,
    REQUEST_TOO_LARGE,
    TOO_MANY_OPERATIONS,
    TOO_MANY_REQUESTS,
    UNAUTHENTICATED,
    UNIMPLEMENTED,
    UNKNOWN,
    ErrorKind,
    RequestError,
)
from etcdpy.v3.gateway import messages, responses
from etcdpy.v3.gateway.json_codec import Fields, Message
from etcdpy.v3.rpc.audit import Audit
from etcdpy.v3.service import Service

PREFIXES: Final = ("/v3/", "/v3beta/")
JSON_OVERHEAD_BYTES: Final = 512 << 10
"""The limit of a request counts only its keys and values. Its JSON may be twice as large, plus this."""

OBJECTS: Final = 5
"""A transaction has at most this many JSON objects for each operation that is allowed."""

FIELDS: Final = 13
"""The number of fields in the largest message."""

Function: TypeAlias = Callable[[Fields, str | None], Awaitable[Fields]]
"""Gets the request and the client's token."""

DirectFunction: TypeAlias = Callable[[Fields, str | None, Callable[[Fields | RequestError], None]], None]
"""The same without a task: calls the last argument once, now or later."""

Shortcut: TypeAlias = Callable[[bytes, Reply], bool]
"""Gets the body before it is decoded. Returns whether it answers the request."""


class Method(NamedTuple):
    """`works_on_learners` is for the few methods that a member without a vote may answer. `needs_version` is False for
    those that work during an upgrade from a version without this API."""

    request: Message
    answer: Message
    function: Function
    works_on_learners: bool = False
    needs_version: bool = True
    direct: DirectFunction | None = None
    shortcut: Shortcut | None = None


def direct_method(
    request: Message,
    answer: Message,
    function: DirectFunction,
    shortcut: Shortcut | None = None,
    *,
    works_on_learners: bool = False,
) -> Method:
    """For frequent requests. The fast lane calls the function directly."""

    async def call(fields: Fields, token: str | None) -> Fields:
        found: Fields = await awaited(lambda done: function(fields, token, done))
        return found

    return Method(request, answer, call, works_on_learners, direct=function, shortcut=shortcut)


class Limits(NamedTuple):
    """The limits for one request."""

    request_bytes: int
    txn_operations: int

    def check(self, body: bytes, kind: ErrorKind) -> None:
        """Raises RequestError if the body certainly has too many parts. Converting them could take seconds, and
        counting braces is fast."""
        objects = OBJECTS * (self.txn_operations + MAX_NESTED_OPERATIONS)
        if body.count(b"{") > objects or body.count(b",") > FIELDS * objects:
            raise RequestError(kind)


class Gateway:
    def __init__(
        self,
        service: Service,
        limits: Limits,
        v2_has_users: Callable[[], bool],
        v2_administrator: Callable[[Credentials], Awaitable[str | None]],
        watch: Callable[[Sequence[Fields], str | None, Callable[[], bool]], Stream],
        keep_alive: Function,
        audit: Audit | None,
    ) -> None:
        """If the v2 API has users and this one has none, only v2's administrators may use this one. So an upgrade gives
        nobody new access. The last argument of `watch` says whether the client may still use it."""
        self._service = service
        self._limits = limits
        self._v2_has_users = v2_has_users
        self._v2_administrator = v2_administrator
        self._watch = watch
        self._keep_alive = keep_alive
        self._audit = audit
        self._responder = responses.Responder()
        self._direct: dict[str, Answer] = {}

    def routes(self, methods: Mapping[str, Method]) -> dict[str, Route]:
        """The routes for the paths below `/v3/`."""
        handlers = {
            **{path: self._unary(method) for path, method in methods.items()},
            "watch": self._serve_watch,
            "lease/keepalive": self._serve_keep_alive,
            "": _not_found,
        }
        self._direct = {
            f"{prefix}{path}": self._answer_directly(method, method.direct)
            for prefix in PREFIXES
            for path, method in methods.items()
            if method.direct is not None
        }
        return {
            f"{prefix}{path}": Route((), handler, redirect_status=307)
            for prefix in PREFIXES
            for path, handler in handlers.items()
        }

    def prepare(self, method: str, path: str) -> Answer | None:
        """For the fast lane. Returns None if the request needs a task."""
        return self._direct.get(path) if method == "POST" and self._audit is None else None

    def _answer_directly(self, method: Method, function: DirectFunction) -> Answer:
        def answer(body: bytes, credentials: Credentials, reply: Reply) -> None:
            if not self._service.is_capable or self._is_restricted:
                raise NotSimple
            # A client with a token may know about users before this member does.
            if method.shortcut is not None and not credentials.authorization and method.shortcut(body, reply):
                return
            try:
                fields = _decoded(method.request, body, self._limits)
                if not method.works_on_learners:
                    self._service.check_vote()
                token = credentials.authorization.decode("utf-8", "surrogateescape") or None
                function(fields, token, lambda result: self._responder.respond(method.answer, result, reply))
            except RequestError as refusal:
                reply(responses.error(refusal.kind))

        return answer

    @property
    def _is_restricted(self) -> bool:
        return not self._service.machine.auth.enabled and self._v2_has_users()

    def _unary(self, method: Method) -> Callable[[Request], Awaitable[Response]]:
        async def handle(request: Request) -> Response:
            if request.method != "POST":
                return http_error(405, "Method Not Allowed")
            try:
                body = await self._read(request)
                fields = _decoded(method.request, body, self._limits)
                if method.needs_version:
                    await self._service.check_version()
                if not method.works_on_learners:
                    self._service.check_vote()
                await self._admit(request)
                if method.request is messages.AUTHENTICATE:
                    fields["address"] = request.address
                execute = partial(method.function, fields, request.authorization or None)
                result = await (execute() if self._audit is None else self._audit.call(request, fields, execute))
                response: Response = await awaited(lambda done: self._responder.respond(method.answer, result, done))
                return response
            except RequestError as refusal:
                return responses.error(refusal.kind)

        return handle

    async def _read(self, request: Request) -> bytes:
        """The body of a client that may use this API. Raises RequestError."""
        await self._admit(request)
        try:
            return await request.read(2 * self._limits.request_bytes + JSON_OVERHEAD_BYTES)
        except BodyTooLarge:
            raise RequestError(REQUEST_TOO_LARGE) from None

    async def _admit(self, request: Request) -> None:
        """Raises RequestError if the client may not use this API. This can change while a request waits."""
        if self._is_restricted and await self._v2_administrator(request.credentials) is None:
            text = "etcdserver: the v2 API has authentication: log in as its user root, with HTTP Basic"
            raise RequestError(ErrorKind(UNAUTHENTICATED, text))

    # Streams

    async def _serve_watch(self, request: Request) -> Response | Stream:
        try:
            requests = await self._stream_requests(request, messages.WATCH)
        except RequestError as refusal:
            return responses.stream_error(refusal.kind)
        if isinstance(requests, Response):
            return requests
        is_administrator = self._is_restricted  # otherwise, it would not be admitted
        may_use = lambda: is_administrator or not self._is_restricted  # noqa: E731
        return self._watch(requests, request.authorization or None, may_use)

    async def _serve_keep_alive(self, request: Request) -> Response | Stream:
        """The first answer decides the HTTP status."""
        try:
            requests = await self._stream_requests(request, messages.LEASE_ID)
            if isinstance(requests, Response):
                return requests
            first = [await self._keep_alive(one, request.authorization) for one in requests[:1]]
        except RequestError as refusal:
            return responses.stream_error(refusal.kind)
        return _KeepAliveStream(first, requests[1:], lambda fields: self._keep_alive(fields, request.authorization))

    async def _stream_requests(self, request: Request, message: Message) -> list[Fields] | Response:
        """All messages in the body. If the first one is invalid, the answer is that of a simple request."""
        if request.method != "POST":
            return http_error(405, "Method Not Allowed")
        body = await self._read(request)
        await self._service.check_version()
        self._service.check_vote()
        self._limits.check(body, TOO_MANY_REQUESTS)
        await self._admit(request)
        found: list[Fields] = []
        try:
            for value in loads_each(body):
                found.append(message.decode(value))
        except (JsonError, RecursionError) as error:
            if not found:
                return responses.error(ErrorKind(UNKNOWN, str(error)))
        return found


class _KeepAliveStream:
    headers = responses.STREAM_HEADERS

    def __init__(
        self, first: Sequence[Fields], requests: Sequence[Fields], keep_alive: Callable[[Fields], Awaitable[Fields]]
    ) -> None:
        self._first = first
        self._requests = requests
        self._keep_alive = keep_alive

    async def send(self, client: Client, framing: Framing) -> bool:
        def write(answer: Fields) -> None:
            client.write(chunk(responses.result_line(messages.KEEP_ALIVE_ANSWER, answer), framing))

        for answer in self._first:
            write(answer)
        for request in self._requests:
            try:
                write(await self._keep_alive(request))
            except RequestError:
                return False
            await client.drained()
        client.write(last_chunk(framing))
        return True


async def not_implemented(request: Fields, token: str | None) -> Fields:
    """For methods that depend on etcd's database."""
    raise RequestError(ErrorKind(UNIMPLEMENTED, "etcdserver: not supported. `etcdpyctl snapshot save` makes a backup."))


async def _not_found(request: Request) -> Response:
    return http_error(404, "Not Found")


def _decoded(message: Message, body: bytes, limits: Limits) -> Fields:
    """Raises RequestError."""
    limits.check(body, TOO_MANY_OPERATIONS)
    try:
        fields = message.decode(loads(body, only=False)) if body.strip(b" \t\r\n") else {}
    except JsonError as error:
        raise RequestError(ErrorKind(INVALID_ARGUMENT, str(error))) from None
    except RecursionError:
        raise RequestError(ErrorKind(INVALID_ARGUMENT, "exceeded max depth")) from None
    if len(body) > limits.request_bytes and _content_bytes(fields) > limits.request_bytes:
        raise RequestError(REQUEST_TOO_LARGE)
    return fields


def _content_bytes(value: Any) -> int:
    """The size without names and JSON."""
    if isinstance(value, (bytes, str)):
        return len(value)
    if isinstance(value, dict):
        return sum(map(_content_bytes, value.values()))
    return sum(map(_content_bytes, value)) if isinstance(value, list) else 0
