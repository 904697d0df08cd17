"""Decides where a request of HTTP/1.x ends. No other code does, and it does so with httptools. There is no I/O here.

If two parsers read one connection, a request can end at different places for them. Then a client can hide a request in
the body of another one, where a proxy's rules don't see it (request smuggling).

httptools doesn't tell at which byte a request has ended, and would go on with the next one. So it gets the input in
slices, which are cut wherever a request can end: after a blank line, and after `Content-Length` bytes. After each
slice, httptools says whether the request has ended. If it ends anywhere else, or not where it must, the client gets
status 400 and loses the connection. So a wrong cut can refuse a request, but never make one up.

httptools is stricter than Go in two ways, so it doesn't get these parts. It knows only common methods and ASCII
targets, so it gets a fixed request line. And it skips the body of a request with `Upgrade`, which Java sends with each
first request, so it doesn't get that header.
"""

from __future__ import annotations

import re
from typing import Final

from httptools import HttpParserError, HttpParserUpgrade, HttpRequestParser

from etcdpy.http.head import MAX_HEADER_BYTES, MAX_HEADERS, REQUEST_LINE, TOO_LARGE
from etcdpy.http.request import BadRequest

MAX_OVERHEAD_BYTES: Final = 16 << 10
"""The limit for chunk sizes, chunk extensions and trailers, in addition to the number of bytes in the chunks."""
MAX_SIMPLE_CHUNKS: Final = 32
STEP_BYTES: Final = 64 << 10
STEP_SLICES: Final = 256
"""One step parses at most so much of a chunked body, because each chunk and each slice costs a call."""

_UPGRADE: Final = re.compile(rb"\r\nupgrade:([\t -~\x80-\xff]*)(?=\r\n)", re.IGNORECASE)
_LAST_CHUNK: Final = b"\r\n0\r\n\r\n"


class _Events:
    """What httptools has found. It refers to no parser, so that the two are no reference cycle."""

    def __init__(self) -> None:
        self.begun = self.ended = 0
        self.pieces: list[bytes] = []

    def on_message_begin(self) -> None:
        self.begun += 1

    def on_body(self, piece: bytes) -> None:
        self.pieces.append(piece)

    def on_message_complete(self) -> None:
        self.ended += 1


class _EventsWithHeaders(_Events):
    def __init__(self) -> None:
        super().__init__()
        self.headers: list[tuple[bytes, bytes]] = []
        self.has_head = False

    def on_header(self, name: bytes, value: bytes) -> None:
        if not self.has_head:  # trailers are dropped
            self.headers.append((name, value))

    def on_headers_complete(self) -> None:
        self.has_head = True


def _parses(parser: HttpRequestParser, data: bytes) -> bool:
    """The parser's error is dropped, because nothing of its input may reach a log: it may have credentials."""
    try:
        parser.feed_data(data)
    except (HttpParserError, HttpParserUpgrade):
        return False
    return True


class RequestParser:
    """One request. `version` is the minor one of HTTP/1.x. `content_length` is None if there is no such header."""

    def __init__(self, head: bytes) -> None:
        """Takes the result of `Head`. Raises BadRequest."""
        line = REQUEST_LINE.match(head)
        assert line is not None
        if line[3] != b"1":
            raise BadRequest("505 HTTP Version Not Supported")
        self.method: str = line[1].decode("ascii")
        self.target: str = _text(line[2])
        self.version = int(line[4] != b"0")
        self._events = _EventsWithHeaders()
        self._parser = HttpRequestParser(self._events)
        self.headers = self._parse_headers(head[line.end() - 2 :])
        lengths, encodings = self._values("content-length"), self._values("transfer-encoding")
        self.content_length = int(lengths[0].lstrip("0") or "0") if lengths else None
        self._is_chunked = bool(encodings)
        self._missing = self.content_length or 0
        self._allowance = MAX_OVERHEAD_BYTES
        self.has_body = self._is_chunked or self._missing > 0
        self.is_complete = self._events.ended > 0
        is_ambiguous = self._is_chunked and (encodings != ["chunked"] or bool(lengths) or not self.version)
        if is_ambiguous or self.is_complete == self.has_body:
            raise BadRequest
        options = [option.strip() for value in self._values("connection") for option in value.split(",")]
        self.keeps_alive = "close" not in options and (self.version > 0 or "keep-alive" in options)

    def _parse_headers(self, lines: bytes) -> list[tuple[str, str]]:
        """`lines` has a line end before each header."""
        if lines.count(b"\n") > MAX_HEADERS + 2:
            raise BadRequest
        upgrades = [(b"Upgrade", value) for value in _UPGRADE.findall(lines)]
        events, start = self._events, b"POST / HTTP/1.%d" % self.version
        if not _parses(self._parser, start + (_UPGRADE.sub(b"", lines) if upgrades else lines)):
            raise BadRequest
        if not events.has_head or events.begun != 1:
            raise BadRequest
        found, events.headers = events.headers + upgrades, []
        if max([len(name) + len(value) for name, value in found], default=0) > MAX_HEADER_BYTES:
            raise BadRequest(TOO_LARGE)
        return [(name.decode("ascii"), _text(value.strip(b" \t"))) for name, value in found]

    def _values(self, wanted: str) -> list[str]:
        return [value.lower() for name, value in self.headers if name.lower() == wanted]

    def parse_body(self, data: bytes) -> tuple[bytes, int]:
        """One step. Returns the next piece of the body, which may be empty, and how many bytes of `data` it has used.
        Raises BadRequest."""
        events = self._events
        used = self._parse_chunks(data) if self._is_chunked else self._parse_length(data)
        self.is_complete = events.ended > 0
        piece, events.pieces = b"".join(events.pieces), []
        self._allowance += 2 * len(piece) - used
        if self._allowance < 0:  # even small chunks cost time
            raise BadRequest
        return piece, used

    def _parse_length(self, data: bytes) -> int:
        size = min(self._missing, len(data))
        self._missing -= size
        self._feed(data[:size])
        if (self._events.ended > 0) != (self._missing == 0):
            raise BadRequest
        return size

    def _parse_chunks(self, data: bytes) -> int:
        """The last chunk ends with a blank line, which may have begun in earlier data."""
        at, end = 0, min(len(data), STEP_BYTES)
        for _ in range(STEP_SLICES):
            if at == end or self._events.ended:
                break
            cut = data.find(b"\n", at, 2) + 1
            if not cut:
                blank = data.find(b"\n\r\n", max(at - 2, 0), end)
                cut = end if blank < 0 else blank + 3
            self._feed(data[at:cut])
            at = cut
        return at

    def _feed(self, data: bytes) -> None:
        if not _parses(self._parser, data) or self._events.begun != 1:
            raise BadRequest


class WholeRequests:
    """The same for simple requests (`direct.py`) that have arrived whole. It is faster, because it collects no headers,
    and because all connections share one parser. It refuses nothing: `RequestParser` gets what is not clear."""

    def __init__(self) -> None:
        self._events = _Events()
        self._parser = self._new_parser()

    def _new_parser(self) -> HttpRequestParser:
        parser = HttpRequestParser(self._events)
        parser.set_dangerous_leniencies(lenient_keep_alive=True)  # its next request is from another connection
        return parser

    def body(self, data: bytes) -> bytes | None:
        """None unless `data` is exactly one request."""
        events = self._events
        events.begun = events.ended = 0
        is_whole = _parses(self._parser, data) and events.begun == 1 and events.ended == 1
        if not is_whole:
            self._parser = self._new_parser()
        if not events.pieces:
            return b"" if is_whole else None
        pieces, events.pieces = events.pieces, []
        return b"".join(pieces) if is_whole and len(pieces) <= MAX_SIMPLE_CHUNKS else None

    def may_go_on(self, data: bytes) -> bool:
        """Whether `data` is the beginning of one request, with few chunks so far."""
        events = _Events()
        return _parses(HttpRequestParser(events), data) and not events.ended and len(events.pieces) <= MAX_SIMPLE_CHUNKS


def likely_end_of_chunks(data: bytes, body_begin: int) -> int:
    """Where to cut for `WholeRequests`, or 0 if the last chunk is not there in its usual form."""
    at = data.find(_LAST_CHUNK, body_begin - 2)
    return 0 if at < 0 else at + len(_LAST_CHUNK)


def _text(raw: bytes) -> str:
    return raw.decode("utf-8", "surrogateescape")
