"""The headers of a request."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from etcdpy.base.protocol.status import INTERNAL, UNIMPLEMENTED, Headers, StatusError
from etcdpy.server.http.guard import FOREIGN_ORIGIN, Guard

TIMEOUT: Final = b"grpc-timeout"

_INVALID_ARGUMENT: Final = 3
_PERMISSION_DENIED: Final = 7
_FOR_GUARD: Final = (b"origin", b"sec-fetch-site", b":authority")
_CONTENT_TYPE: Final = re.compile(rb"application/grpc([+;].*)?")
_ZERO: Final = 0x30
_UNITS: Final = {ord("H"): 3600.0, ord("M"): 60.0, ord("S"): 1.0, ord("m"): 1e-3, ord("u"): 1e-6, ord("n"): 1e-9}


class Head(NamedTuple):
    """`path` is "/package.Service/Method". `metadata` has the first value of each header."""

    path: str
    metadata: dict[bytes, bytes]
    is_gzip: bool
    address: str
    common_name: str | None


def is_grpc(headers: Headers) -> bool:
    """All other requests are plain ones."""
    for name, value in headers:
        if name == b"content-type":
            return value.startswith(b"application/grpc")
    return False


def parse_head(headers: Headers, guard: Guard | None, address: str, common_name: str | None) -> Head:
    """Raises StatusError. Any host name is allowed, because browsers speak HTTP/2 only with TLS."""
    metadata = dict(reversed(headers))
    origin, site, host = [metadata.get(name, b"").decode("latin-1") for name in _FOR_GUARD]
    if guard is not None and not guard.is_safe_origin("POST", origin, site, host):
        raise StatusError(_PERMISSION_DENIED, FOREIGN_ORIGIN, 403)
    content_type = metadata.get(b"content-type", b"")
    if not _CONTENT_TYPE.fullmatch(content_type):
        text = f"invalid gRPC request content-type {_quoted(content_type)}"
        raise StatusError(_INVALID_ARGUMENT, text, 415)
    if metadata[b":method"] != b"POST":
        raise StatusError(INTERNAL, f"a gRPC request needs the method POST, not {_quoted(metadata[b':method'])}", 405)
    encoding = metadata.get(b"grpc-encoding", b"")
    if encoding not in (b"", b"identity", b"gzip"):
        raise StatusError(UNIMPLEMENTED, f"grpc: Decompressor is not installed for grpc-encoding {_quoted(encoding)}")
    return Head(metadata[b":path"].decode("utf-8", "replace"), metadata, encoding == b"gzip", address, common_name)


def parse_timeout(value: bytes) -> float:
    """Seconds, from at most 8 digits and a unit. Raises StatusError."""
    number, digits = 0, 0
    while digits < min(8, len(value)) and 0 <= value[digits] - _ZERO <= 9:  # compiled, this is faster than `int`
        number = 10 * number + value[digits] - _ZERO
        digits += 1
    unit = _UNITS.get(value[digits], 0.0) if 0 < digits == len(value) - 1 else 0.0
    if not unit:
        raise StatusError(INTERNAL, f"malformed grpc-timeout: {_quoted(value)}", 400)
    return number * unit


def _quoted(value: bytes) -> str:
    return f'"{value[:100].decode("utf-8", "replace")}"'
