"""How a call ends: gRPC's status codes, and the trailers that carry them."""

from __future__ import annotations

from typing import Final, TypeAlias
from urllib.parse import quote_from_bytes

Headers: TypeAlias = tuple[tuple[bytes, bytes], ...]

CANCELED: Final = 1
DEADLINE_EXCEEDED: Final = 4
NOT_FOUND: Final = 5
RESOURCE_EXHAUSTED: Final = 8
UNIMPLEMENTED: Final = 12
INTERNAL: Final = 13
UNAVAILABLE: Final = 14

MAX_TEXT_BYTES: Final = 2048
"""A text may quote the request. Some clients accept only 8 KiB of trailers, and a byte may need three there."""

RESPONSE_HEADERS: Final[Headers] = ((b":status", b"200"), (b"content-type", b"application/grpc"))
OK_TRAILERS: Final[Headers] = ((b"grpc-status", b"0"),)

_UNESCAPED: Final = bytes(range(0x20, 0x7F)).replace(b"%", b"")


class StatusError(Exception):
    """Ends a call. `http_status` is not 200 only if the request is no gRPC at all."""

    def __init__(self, code: int, text: str, http_status: int = 200) -> None:
        super().__init__(text)
        self.code = code
        self.text = text
        self.http_status = http_status


def trailers_of(error: StatusError) -> Headers:
    text = error.text.encode("utf-8", "replace")[:MAX_TEXT_BYTES].strip()  # HTTP/2 forbids spaces at the ends
    return ((b"grpc-status", b"%d" % error.code), (b"grpc-message", quote_from_bytes(text, _UNESCAPED).encode()))


def only_trailers_of(error: StatusError) -> Headers:
    """A complete response without a message."""
    return ((b":status", b"%d" % error.http_status), RESPONSE_HEADERS[1], *trailers_of(error))
