"""Collects the head of a request, which arrives in pieces of any size, within the limits. There is no I/O here."""

from __future__ import annotations

import re
from typing import Final

from etcdpy.server.http.request import BadRequest

HEAD_SECONDS = 10.0
"""From a head's first byte to its last."""
MAX_REQUEST_LINE_BYTES: Final = (1 << 20) + len("\r\n")
"""Long lines matter, because v2 has no other way to delete a key by its value."""
MAX_HEADER_BYTES: Final = 8190
MAX_HEADERS: Final = 100
TOO_LARGE: Final = "431 Request Header Fields Too Large"

REQUEST_LINE: Final = re.compile(rb"([!#$%&'*+\-.^_`|~0-9A-Za-z]+) ([^\x00-\x20\x7f]+) HTTP/([0-9])\.([0-9])\r\n")
"""All that Go accepts: any method, and any bytes in the target."""

_BLANK_LINE: Final = re.compile(rb"\n\r?\n")
_BEGINS_METHOD: Final = re.compile(rb"[!#$%&'*+\-.^_`|~0-9A-Za-z]")


class Head:
    """It looks at each byte only once, also if the pieces are small."""

    def __init__(self) -> None:
        self.data = bytearray()
        self._request_line = 0  # its size, or 0 while it is incomplete
        self._line_begin = 0

    def add(self, piece: bytes) -> bytes | None:
        """Returns None while the head is incomplete. Otherwise `data` has the head, and the result is what follows it.
        Raises BadRequest."""
        data, seen = self.data, len(self.data)
        last_bytes = bytes(data[-2:])
        blank = _BLANK_LINE.search(last_bytes + piece)
        size = blank.end() - len(last_bytes) if blank else len(piece)
        data += piece[:size]
        if data:
            self._validate(seen)
        return piece[size:] if blank else None

    def _validate(self, seen: int) -> None:
        """A client of another protocol gets its refusal at once, and not after the timeout."""
        data = self.data
        last_line_end = data.rfind(b"\n", seen) + 1
        if last_line_end and not self._request_line:
            self._request_line = data.find(b"\n") + 1
            if not REQUEST_LINE.match(data):
                raise BadRequest
        self._line_begin = last_line_end or self._line_begin
        if not self._request_line and not _BEGINS_METHOD.match(data):
            raise BadRequest
        size = len(data)
        request_line = self._request_line or size
        if (
            request_line > MAX_REQUEST_LINE_BYTES
            or size - request_line > MAX_HEADERS * MAX_HEADER_BYTES
            or size - max(self._line_begin, request_line) > MAX_HEADER_BYTES
        ):
            raise BadRequest(TOO_LARGE)
