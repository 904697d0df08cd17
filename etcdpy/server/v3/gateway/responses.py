"""The HTTP answers of the gateway (grpc-gateway 1.16, runtime/handler.go and errors.go)."""

from __future__ import annotations

from collections.abc import Iterator
from http import HTTPStatus
from itertools import chain
from typing import Final

from etcdpy.base.golang import json_values
from etcdpy.server.http.responses import JSON_TYPE, Headers, Response
from etcdpy.server.http.stream import LargeResponse
from etcdpy.server.process.work import Work
from etcdpy.server.v3.errors import ErrorKind

STREAM_HEADERS: Final[Headers] = f"{JSON_TYPE}Grpc-Metadata-Content-Type: application/grpc\r\n"

SLICE_BYTES: Final = 64 << 10
"""So much of a large response is encoded in one step."""

_STATUS: Final = {1: 408, 3: 400, 4: 504, 5: 404, 6: 409, 7: 403, 8: 429, 9: 400, 11: 400, 12: 501, 14: 503, 16: 401}
"""The HTTP status for each code of gRPC. All others become 500."""


def whole(text: str) -> Response:
    return Response(200, STREAM_HEADERS, text.encode("utf-8", "surrogateescape"))


def sliced(parts: Iterator[str], work: Work) -> Response | LargeResponse:
    """A slice is encoded when the client has taken the one before. Records never change, so the store may."""
    first = next_slice(parts)
    if len(first) < SLICE_BYTES:
        return Response(200, STREAM_HEADERS, first)
    return LargeResponse(STREAM_HEADERS, chain([first], slices_of(parts)), work)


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
        "code": kind.code,  # etcd 3.7 has only this and the message
    }
    return Response(status, STREAM_HEADERS, json_values.dumps({"error": description}).encode())


def _status(kind: ErrorKind) -> int:
    return _STATUS.get(kind.code, 500)
