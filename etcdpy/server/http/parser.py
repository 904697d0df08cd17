"""Decides where a request of HTTP/1.x ends. No other code does, and it does so with httptools. There is no I/O here.

If two parsers read one connection, a request can end at different places for them. Then a client can hide a request in
the body of another one, where a proxy's rules don't see it (request smuggling).

httptools doesn't tell at which byte a request has ended, and would go on with the next one. So it gets the input in
slices, which are cut after the head, after `Content-Length` bytes, after each chunk, and after each line between
chunks. After each slice, httptools says whether the request has ended. If it ends anywhere else, or not where it must,
the client gets status 400 and loses the connection. So a wrong cut can refuse a request, but never make one up.

httptools is stricter than Go in two ways, so it doesn't get these parts. It knows only common methods and ASCII
targets, so it gets a fixed request line. And it skips the body of a request with `Upgrade`, which Java sends with each
first request, so it doesn't get that header. Where it accepts more than Go, such as a chunk size of 17 digits, the
request is refused here, because we must never execute one that etcd would not.
"""

from __future__ import annotations

import re
from typing import Final

from httptools import HttpParserError, HttpParserUpgrade, HttpRequestParser

from etcdpy.server.http.head import MAX_HEADER_BYTES, MAX_HEADERS, REQUEST_LINE, TOO_LARGE
from etcdpy.server.http.request import BadRequest

MAX_OVERHEAD_BYTES: Final = 16 << 10
"""The limit for chunk sizes, chunk extensions and trailers, in addition to the number of bytes in the chunks."""
MAX_EXTRA_BYTES: Final = 4000
"""For chunk extensions and trailers alone. Go reads each of them into a buffer of 4 KiB."""
MAX_SIZE_DIGITS: Final = 16
MAX_CONTENT_LENGTH: Final = (1 << 63) - 1
MAX_SIMPLE_CHUNKS: Final = 32
STEP_BYTES: Final = 64 << 10
STEP_SLICES: Final = 512
"""One step parses at most so much of a chunked body, because each chunk and each slice costs a call."""

_UPGRADE: Final = re.compile(rb"\r\nupgrade:([\t -~\x80-\xff]*)(?=\r\n)", re.IGNORECASE)
_PADDED: Final = re.compile(rb"(\r\n(?i:content-length|transfer-encoding):[ \t]*+\w++)[ \t]++(?=\r\n)")
"""Tabs after a value are valid, but httptools refuses them in these two headers."""
_CHUNK_SIZE: Final = re.compile(rb"[0-9A-Fa-f]{1,%d}(?=[;\r])" % MAX_SIZE_DIGITS)
_OPTION: Final = re.compile(r"[^, \t]+")
_NO_TRAILERS: Final = frozenset(("content-length", "transfer-encoding", "trailer"))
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
        version = line[3] + line[4]
        if version not in (b"10", b"11"):
            raise BadRequest("505 HTTP Version Not Supported" if version in (b"09", b"20") else "400 Bad Request")
        self.method: str = line[1].decode("ascii")
        self.target: str = _text(line[2])
        self.version = int(line[4] != b"0")
        self._events = _EventsWithHeaders()
        self._parser = HttpRequestParser(self._events)
        self.headers = self._parse_headers(head[line.end() - 2 :])
        lengths, encodings = self._values("content-length"), self._values("transfer-encoding")
        self.content_length = int(lengths[0].lstrip("0") or "0") if lengths else None
        self._is_chunked = bool(encodings)
        self._missing = self.content_length or 0  # of the body, or of the current chunk and its line end
        self._line = b""  # an incomplete one between chunks
        self._is_in_trailers = False
        self._allowance, self._extra_allowance = MAX_OVERHEAD_BYTES, MAX_EXTRA_BYTES
        self.has_body = self._is_chunked or self._missing > 0
        self.is_complete = self._events.ended > 0
        is_ambiguous = self._is_chunked and (encodings != ["chunked"] or bool(lengths) or not self.version)
        if is_ambiguous or self.is_complete == self.has_body or self._missing > MAX_CONTENT_LENGTH:
            raise BadRequest
        if self._is_chunked and not _NO_TRAILERS.isdisjoint(self._options("trailer")):
            raise BadRequest
        options = self._options("connection")
        self.keeps_alive = "close" not in options and (self.version > 0 or "keep-alive" in options)

    def _parse_headers(self, lines: bytes) -> list[tuple[str, str]]:
        """`lines` has a line end before each header."""
        if lines.count(b"\n") > MAX_HEADERS + 2:
            raise BadRequest
        if b"\t" in lines:
            lines = _PADDED.sub(rb"\1", lines)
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

    def _options(self, name: str) -> list[str]:
        return _OPTION.findall(",".join(self._values(name)))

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
        at, end = 0, min(len(data), STEP_BYTES)
        for _ in range(STEP_SLICES):
            if at == end or self._events.ended:
                break
            cut = min(at + self._missing, end) if self._missing else data.find(b"\n", at, end) + 1 or end
            self._feed(data[at:cut])
            if self._missing:
                self._missing -= cut - at
            else:
                self._follow_line(self._line + data[at:cut])
            at = cut
        return at

    def _follow_line(self, line: bytes) -> None:
        """Takes a chunk's size or a trailer, as far as httptools has accepted it. An incomplete one is limited by
        `MAX_OVERHEAD_BYTES`."""
        if not line.endswith(b"\n"):
            self._line = line
            return
        self._line, extra_bytes = b"", len(line)
        if not self._is_in_trailers:
            digits = _CHUNK_SIZE.match(line)
            if digits is None:
                raise BadRequest
            size, extra_bytes = int(digits[0], 16), len(line) - digits.end() - 2
            self._missing, self._is_in_trailers = size + 2 if size else 0, not size
        self._extra_allowance -= extra_bytes
        if self._extra_allowance < 0:
            raise BadRequest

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

    def body(self, data: bytes, chunked_bytes: int = 0) -> bytes | None:
        """None unless `data` is exactly one request. If it ends with `chunked_bytes` of chunks, these must have their
        shortest form, so that no limit of `RequestParser` can apply."""
        events = self._events
        events.begun = events.ended = 0
        is_whole = _parses(self._parser, data) and events.begun == 1 and events.ended == 1
        if not is_whole:
            self._parser = self._new_parser()
        if not (events.pieces or chunked_bytes):
            return b"" if is_whole else None
        pieces, events.pieces = events.pieces, []
        if chunked_bytes and chunked_bytes != _size_in_chunks(pieces):
            return None
        return b"".join(pieces) if is_whole and len(pieces) <= MAX_SIMPLE_CHUNKS else None

    def may_go_on(self, data: bytes) -> bool:
        """Whether `data` is the beginning of one request, with few chunks so far."""
        events = _Events()
        return _parses(HttpRequestParser(events), data) and not events.ended and len(events.pieces) <= MAX_SIMPLE_CHUNKS


def likely_end_of_chunks(data: bytes, body_begin: int) -> int:
    """Where to cut for `WholeRequests`, or 0 if the last chunk is not there in its usual form."""
    at = data.find(_LAST_CHUNK, body_begin - 2)
    return 0 if at < 0 else at + len(_LAST_CHUNK)


def _size_in_chunks(pieces: list[bytes]) -> int:
    return sum([len(f"{len(piece):x}\r\n\r\n") + len(piece) for piece in pieces]) + len("0\r\n\r\n")


def _text(raw: bytes) -> str:
    return raw.decode("utf-8", "surrogateescape")
