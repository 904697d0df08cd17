"""The HTTP answers of the gateway (grpc-gateway 1.16, runtime/handler.go and errors.go)."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from http import HTTPStatus
from typing import Final

from etcdpy.golang import json_values
from etcdpy.http.responses import JSON_TYPE, Headers, Response
from etcdpy.http.stream import Client
from etcdpy.http.wire import Framing, chunk, last_chunk
from etcdpy.v3.errors import ErrorKind

STREAM_HEADERS: Final[Headers] = f"{JSON_TYPE}Grpc-Metadata-Content-Type: application/grpc\r\n"

SLICE_BYTES: Final = 128 << 10
"""Between two slices of a large response, other clients are served, and the leader sends its heartbeats."""

_STATUS: Final = {1: 408, 3: 400, 4: 504, 5: 404, 6: 409, 7: 403, 8: 429, 9: 400, 11: 400, 12: 501, 14: 503, 16: 401}
"""The HTTP status for each code of gRPC. All others become 500."""


def whole(text: str) -> Response:
    return Response(200, STREAM_HEADERS, text.encode("utf-8", "surrogateescape"))


def sliced(parts: Iterator[str]) -> Response | LargeResponse:
    first = next_slice(parts)
    return Response(200, STREAM_HEADERS, first) if len(first) < SLICE_BYTES else LargeResponse(first, parts)


def slices_of(parts: Iterator[str]) -> Iterator[bytes]:
    return iter(lambda: next_slice(parts), b"")


def next_slice(parts: Iterator[str]) -> bytes:
    """Only the last one is shorter than `SLICE_BYTES`."""
    taken, size = [], 0
    for part in parts:
        taken.append(part)
        size += len(part)
        if size >= SLICE_BYTES:
            break
    return "".join(taken).encode("utf-8", "surrogateescape")


class LargeResponse:
    """A slice is encoded when the client has taken the one before. Records never change, so the store may."""

    def __init__(self, first: bytes, rest: Iterator[str]) -> None:
        self.headers = STREAM_HEADERS
        self._next = first
        self._rest = rest

    async def send(self, client: Client, framing: Framing) -> bool:
        while self._next:
            client.write(chunk(self._next, framing))
            await client.drained()
            await asyncio.sleep(0)
            self._next = next_slice(self._rest)
        client.write(last_chunk(framing))
        return True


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
