"""Finds the ends of heads and bodies in received bytes, which arrive in pieces of any size.

It refuses requests that are too large or have an ambiguous end. The parser finds all other errors. There is no I/O
here.
"""

from __future__ import annotations

import re
from typing import Final

from etcdpy.http.request import BadRequest
from etcdpy.http.request_line import MAX_PARSED_LINE_BYTES, MAX_REQUEST_LINE_BYTES, is_valid

MAX_HEADERS: Final = 100
MAX_SIMPLE_CHUNKS: Final = 32
MAX_OVERHEAD_BYTES: Final = 16 << 10
"""The limit for chunk sizes, chunk extensions and trailers, in addition to the number of bytes in the chunks."""

_BLANK_LINE: Final = re.compile(rb"\n\r?\n")
_BEGINS_METHOD: Final = re.compile(rb"[!#$%&'*+\-.^_`|~0-9A-Za-z]")
_LENGTH: Final = re.compile(rb"\r\ncontent-length:[ \t]*([0-9]{1,18})[ \t]*\r\n", re.IGNORECASE)
_ENCODING: Final = re.compile(rb"\r\ntransfer-encoding:([^\r\n]*)", re.IGNORECASE)
_OLD: Final = re.compile(rb"[^\r\n]* HTTP/1\.0\r\n")
_CHUNK_SIZE: Final = re.compile(rb"([0-9a-fA-F]{1,15})(?:[ \t]*;[^\r\n]*)?\r\n")
_SIZE: Final = 0
_CHUNK_END: Final = 1
_TRAILER: Final = 2


class Head:
    """Finds the end of a head. It reads each byte only once, also if the pieces are small."""

    def __init__(self) -> None:
        self._seen = 0
        self._request_line = 0  # its size, or 0 while it is incomplete
        self._line_begin = 0

    def end(self, data: bytearray) -> int:
        """Returns the end of the head at the beginning of `data`, or 0 if it is incomplete. Then call this again with
        more data. Raises BadRequest."""
        blank = _BLANK_LINE.search(data, max(0, self._seen - 2))
        last_line_end = data.rfind(b"\n", self._seen) + 1
        self._seen = len(data)
        if last_line_end and not self._request_line:
            self._request_line = data.find(b"\n") + 1
            if not is_valid(data):
                raise BadRequest
        self._line_begin = last_line_end or self._line_begin
        if not self._request_line and not _BEGINS_METHOD.match(data):
            raise BadRequest
        if self._is_too_large(blank.end() if blank else len(data)):
            raise BadRequest("431 Request Header Fields Too Large")
        return blank.end() if blank else 0

    def _is_too_large(self, size: int) -> bool:
        """Checks only incomplete header lines, because the parser checks the complete ones."""
        request_line = self._request_line or size
        return (
            request_line > MAX_REQUEST_LINE_BYTES
            or size - request_line > MAX_HEADERS * MAX_PARSED_LINE_BYTES
            or size - max(self._line_begin, request_line) > MAX_PARSED_LINE_BYTES
        )


class Body:
    """Finds the end of a body by its length or its chunks (RFC 9112, 7.1)."""

    def __init__(self, head: bytes) -> None:
        """Raises BadRequest."""
        length = _LENGTH.search(head)
        encodings = _ENCODING.findall(head)
        self._is_chunked = bool(encodings)
        if encodings and (length or [each.strip().lower() for each in encodings] != [b"chunked"] or _OLD.match(head)):
            raise BadRequest
        self._payload = int(length[1]) if length and not self._is_chunked else 0  # missing bytes of this chunk or body
        self._line = b""  # the beginning of an incomplete line between chunks
        self._expects = _SIZE
        self._chunk_bytes = 0
        self._overhead = 0
        self.is_complete = not self._is_chunked and not self._payload

    def take(self, data: bytearray) -> int:
        """Returns how many bytes of `data` belong to the body. Raises BadRequest."""
        at = 0
        while at < len(data) and not self.is_complete:
            if self._payload:
                size = min(self._payload, len(data) - at)
                at += size
                self._payload -= size
                self.is_complete = not self._payload and not self._is_chunked
                continue
            end = data.find(b"\n", at) + 1 or len(data)
            self._line += data[at:end]
            self._overhead += end - at
            at = end
            if self._overhead > MAX_OVERHEAD_BYTES + self._chunk_bytes:  # even small chunks cost time
                raise BadRequest
            if self._line.endswith(b"\n"):
                self._end_line()
        return at

    def _end_line(self) -> None:
        line, self._line = self._line, b""
        if self._expects == _SIZE:
            size = _CHUNK_SIZE.fullmatch(line)
            if not size:
                raise BadRequest
            self._payload = int(size[1], 16)
            self._chunk_bytes += self._payload
            self._expects = _CHUNK_END if self._payload else _TRAILER
        elif self._expects == _CHUNK_END:
            if line != b"\r\n":
                raise BadRequest
            self._expects = _SIZE
        else:
            self.is_complete = line == b"\r\n"


NO_BODY: Final = Body(b"")


def join_chunks(data: bytes, at: int, limit: int) -> tuple[bytes, int]:
    """The body at `at`, and its end: beyond the data if more must come, and 0 if the body is large or unusual."""
    body = b""
    for _ in range(MAX_SIMPLE_CHUNKS):
        line = _CHUNK_SIZE.match(data, at)
        if line is None or b";" in line[0]:
            return b"", at + 1 if at >= len(data) else 0
        size = int(line[1], 16)
        at = line.end() + size + 2
        if len(body) + size > limit or not b"\r\n".startswith(data[at - 2 : at]):
            break
        if not size:
            return body, at
        body += data[line.end() : at - 2]
    return b"", 0
