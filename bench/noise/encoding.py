"""The bytes of a call in each transport. They are built once, so that the noise needs little CPU time."""

from __future__ import annotations

import gzip
import struct
from typing import Final, NamedTuple

from ..address import Address
from .calls import Call, HttpCall, Transport, V3Call
from .messages import as_json, as_protobuf

_UNKNOWN_FIELD: Final = b"\x78\x00"
"""Number 15, with the value 0."""
_UPGRADE: Final = (
    "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
)


class Encoded(NamedTuple):
    head: bytes
    body: bytes
    plain_bytes: int
    """The size of the body without compression."""


def encode(call: Call, transport: Transport, address: Address, authorization: str) -> Encoded:
    if isinstance(call, V3Call) and transport in ("grpc", "shared"):
        return _grpc(call, address, authorization)
    if transport == "http2":
        return _http2(call, address, authorization)
    headers = f"Host: {address.authority}\r\n" + (f"Authorization: {authorization}\r\n" if authorization else "")
    if isinstance(call, HttpCall):
        line, body = f"{call.method} {call.target}", call.body
        headers += f"Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {len(body)}\r\n"
    elif transport == "gateway":
        line, body = f"POST /v3/{call.rpc.route}", b"".join(_json(call))
        headers += f"Content-Length: {len(body)}\r\n"
    else:
        line, body = f"GET /v3/{call.rpc.route}", b"".join(map(_websocket_frame, _json(call)))
        headers += _UPGRADE
    return Encoded(f"{line} HTTP/1.1\r\n{headers}\r\n".encode(), body, len(body))


def _json(call: V3Call) -> list[bytes]:
    """A field is six times as long as in protobuf, and a request may be twice as long."""
    unknown = b"".join(b',"u%d":0' % number for number in range(call.unknown_fields // 3))
    return [as_json(message)[:-1] + unknown + b"}" for message in call.messages]


def _websocket_frame(text: bytes) -> bytes:
    """With a mask of zeros."""
    size = len(text)
    if size < 126:
        return struct.pack(">BB4x", 0x81, 0x80 | size) + text
    return (
        struct.pack(">BBH4x", 0x81, 0xFE, size) if size < 1 << 16 else struct.pack(">BBQ4x", 0x81, 0xFF, size)
    ) + text


def _grpc(call: V3Call, address: Address, token: str) -> Encoded:
    headers = {
        "content-type": "application/grpc",
        "te": "trailers",
        **({"grpc-encoding": "gzip"} if call.is_compressed else {}),
        **({"token": token} if token else {}),
    }
    plain = [as_protobuf(message) + _UNKNOWN_FIELD * call.unknown_fields for message in call.messages]
    messages = [gzip.compress(message) for message in plain] if call.is_compressed else plain
    return Encoded(
        _head("POST", call.rpc.path, address, headers),
        b"".join(struct.pack(">BI", call.is_compressed, len(message)) + message for message in messages),
        sum(map(len, plain)),
    )


def _http2(call: Call, address: Address, authorization: str) -> Encoded:
    headers = {"authorization": authorization} if authorization else {}
    if isinstance(call, V3Call):
        call = HttpCall("POST", f"/v3/{call.rpc.route}", b"".join(_json(call)))
    else:
        headers["content-type"] = "application/x-www-form-urlencoded"
    headers["content-length"] = str(len(call.body))
    return Encoded(_head(call.method, call.target, address, headers), call.body, len(call.body))


def _head(method: str, path: str, address: Address, headers: dict[str, str]) -> bytes:
    scheme = "https" if address.tls else "http"
    fields = {":method": method, ":scheme": scheme, ":path": path, ":authority": address.authority, **headers}
    return b"".join(b"\0" + _hpack_string(name) + _hpack_string(value) for name, value in fields.items())


def _hpack_string(text: str) -> bytes:
    """RFC 7541, section 5.2, without Huffman coding, for up to 16 KiB."""
    size, rest = len(text), len(text) - 127
    length = [size] if rest < 0 else [127, rest] if rest < 128 else [127, rest & 0x7F | 0x80, rest >> 7]
    return bytes(length) + text.encode()
