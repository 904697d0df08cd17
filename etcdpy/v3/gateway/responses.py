"""The HTTP answers of the gateway (grpc-gateway 1.16, runtime/handler.go and errors.go)."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from http import HTTPStatus
from typing import Final

from etcdpy.golang import json_values
from etcdpy.http.responses import JSON_TYPE, Headers, Response
from etcdpy.v3.errors import TOO_MANY_REQUESTS, ErrorKind, RequestError
from etcdpy.v3.gateway.json_codec import Fields, Message
from etcdpy.v3.gateway.key_values import key_value

STREAM_HEADERS: Final[Headers] = f"{JSON_TYPE}Grpc-Metadata-Content-Type: application/grpc\r\n"

RECORDS_AT_ONCE: Final = 1000
"""Between two portions of a large answer, other clients are served, and the leader sends its heartbeats."""

MAX_LARGE_ANSWERS: Final = 256

_STATUS: Final = {1: 408, 3: 400, 4: 504, 5: 404, 6: 409, 7: 403, 8: 429, 9: 400, 11: 400, 12: 501, 14: 503, 16: 401}
"""The HTTP status for each code of gRPC. All others become 500."""


class Responder:
    """Encodes large ranges in portions. They take turns, so only one unfinished answer needs memory."""

    def __init__(self) -> None:
        self._waiting: deque[tuple[Message, Fields, Callable[[Response], None]]] = deque()
        self._portions: list[str] = []

    def respond(self, message: Message, answer: Fields | RequestError, reply: Callable[[Response], None]) -> None:
        """Calls `reply` once, now or later."""
        if isinstance(answer, RequestError):
            reply(error(answer.kind))
        elif len(answer.get("kvs", ())) <= RECORDS_AT_ONCE:
            reply(_response(message, answer))
        elif len(self._waiting) >= MAX_LARGE_ANSWERS:
            reply(error(TOO_MANY_REQUESTS))
        else:
            if not self._waiting:
                asyncio.get_running_loop().call_soon(self._encode_portion)
            self._waiting.append((message, answer, reply))

    def _encode_portion(self) -> None:
        """Records never change, so the store may change between two portions."""
        message, answer, reply = self._waiting[0]
        first = len(self._portions) * RECORDS_AT_ONCE
        records = answer["kvs"][first : first + RECORDS_AT_ONCE]
        if records:
            self._portions.append(",".join([key_value(record, not answer["keys_only"]) for record in records]))
        else:
            reply(_response(message, {**answer, "kvs": self._portions}))
            self._portions = []
            self._waiting.popleft()
        if self._waiting:
            asyncio.get_running_loop().call_soon(self._encode_portion)


def _response(message: Message, answer: Fields) -> Response:
    return Response(200, STREAM_HEADERS, message.encode(answer).encode("utf-8", "surrogateescape"))


def result_line(message: Message, answer: Fields) -> bytes:
    """One message of a stream."""
    return f'{{"result":{message.encode(answer)}}}\n'.encode("utf-8", "surrogateescape")


def error(kind: ErrorKind) -> Response:
    body = json_values.dumps({"error": kind.message, "code": kind.code, "message": kind.message})
    return Response(_status(kind), JSON_TYPE, body.encode())


def stream_error(kind: ErrorKind) -> Response:
    """The answer to a stream whose first message failed."""
    status = _status(kind)
    description: dict[str, json_values.Json] = {
        "grpc_code": kind.code,
        "http_code": status,
        "message": kind.message,
        "http_status": HTTPStatus(status).phrase,
    }
    return Response(status, STREAM_HEADERS, json_values.dumps({"error": description}).encode())


def _status(kind: ErrorKind) -> int:
    return _STATUS.get(kind.code, 500)
