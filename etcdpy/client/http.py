"""HTTP/1.1 without sockets: it encodes requests and parses answers. Both clients use it."""

from __future__ import annotations

import json
import re
from typing import Any, Final

from httptools import HttpParserCallbackError, HttpParserError, HttpResponseParser

from etcdpy import __version__
from etcdpy.base.protocol.startup import NOT_READY_HEADER, OWN_AGENT

AGENT: Final = f"User-Agent: {OWN_AGENT}{__version__}\r\n"
FORM: Final = "Content-Type: application/x-www-form-urlencoded\r\n"
JSON: Final = "Content-Type: application/json\r\n"
TLS_RECORDS: Final = (b"\x15\x03", b"\x16\x03")
"""The first bytes of an alert and of a handshake."""
NEEDS_TLS: Final = re.compile(rb"HTTP request (was sent )?to (an )?HTTPS")
"""In the response with status 400 from the TLS port of Go's servers, of nginx and of etcdpy."""


class ConnectionFailed(Exception):
    """A connection couldn't be opened, ended too early, or got no answer in time.

    `sent` is true if a byte of the request may have been sent. Otherwise, even a write can be repeated. `silent` is
    true if the server accepted the connection, but didn't answer in time. `refused` is true if the network works, but
    the other side doesn't take part in TLS or HTTP. `hung_up` is true if it ended the connection without a reason."""

    def __init__(
        self, reason: str, *, sent: bool, silent: bool = False, refused: bool = False, hung_up: bool = False
    ) -> None:
        super().__init__(reason)
        self.sent = sent
        self.silent = silent
        self.refused = refused
        self.hung_up = hung_up

    def had_no_effect(self, request: Request) -> bool:
        """Whether the member has closed the connection, and the request has surely changed nothing."""
        return not self.silent and not (self.sent and request.writes)


class ConnectionLost(ConnectionFailed):
    """A connection or a stream has ended after the member had accepted it. So a new one may well work."""


class Postponed(ConnectionFailed):
    """The request has not left the client's own queue. This says nothing about the member."""

    def __init__(self) -> None:
        super().__init__("too many requests at the same time", sent=False, silent=True)


class WrongScheme(ConnectionFailed):
    """The URL has TLS and the port doesn't, or the reverse. So the member has understood no request."""

    def __init__(self, *, port_has_tls: bool) -> None:
        reason = (
            "plain HTTP was sent to a TLS port: use https:// (or unixs://)"
            if port_has_tls
            else "TLS was sent to a plain HTTP port: use http:// (or unix://)"
        )
        super().__init__(reason, sent=False, refused=True)


def timed_out() -> ConnectionFailed:
    return ConnectionFailed("no answer in time", sent=True, silent=True)


def closed_early() -> ConnectionFailed:
    reason = "the connection was closed before the end of the answer"
    return ConnectionFailed(reason, sent=True, refused=True, hung_up=True)


class Request:
    """One request for any member. An `anonymous` one doesn't contain the user's name and password. A `read_only` one
    may be retried, whatever its method is."""

    __slots__ = ("anonymous", "body", "headers", "method", "target", "writes")

    def __init__(
        self,
        method: str,
        target: str,
        body: str = "",
        headers: str = "",
        *,
        anonymous: bool = False,
        read_only: bool = False,
    ) -> None:
        self.method = method
        self.target = target
        self.body = body
        self.headers = headers
        self.anonymous = anonymous
        self.writes = method != "GET" and not read_only

    @property
    def is_fast(self) -> bool:
        """Whether this is a plain read or write of a key. etcdpy serves these faster, but only on connections that
        have no other requests. So they have connections of their own."""
        return self.target.startswith("/v2/keys") and "wait=" not in self.target

    def encode(self, host: str, credentials: str) -> bytes:
        """`credentials` is a whole header line, or empty."""
        if self.anonymous:
            credentials = ""
        body = self.body.encode("utf-8", "surrogateescape")
        length = f"Content-Length: {len(body)}\r\n" if self.method not in ("GET", "HEAD") else ""
        agent = "" if "User-Agent:" in self.headers else AGENT
        head = f"{self.method} {self.target} HTTP/1.1\r\nHost: {host}\r\n{agent}{credentials}{self.headers}{length}\r\n"
        return head.encode("ascii") + body


class Answer:
    """An answer that arrives in pieces. Pass received data to `feed`."""

    __slots__ = ("_parser", "_parts", "has_head", "headers", "is_complete", "keeps_connection", "status")

    def __init__(self) -> None:
        self._parser: HttpResponseParser | None = None
        """It refers back to the answer, so it is dropped at the end. Else the body would wait for the collector."""
        self.status = 0
        self.headers: dict[bytes, bytes] = {}
        self._parts: list[bytes] = []
        self.has_head = False
        self.is_complete = False
        self.keeps_connection = False

    def feed(self, data: bytes) -> None:
        """Raises ConnectionFailed if the data isn't valid HTTP."""
        if self.is_complete:
            return
        self._parser = parser = self._parser or HttpResponseParser(self)
        try:
            parser.feed_data(data)
        except HttpParserCallbackError as error:  # Ctrl-C or another signal came while the parser called a method here
            raise error.__context__ or error from None
        except HttpParserError as error:
            if not self.has_head and data.startswith(TLS_RECORDS):
                raise WrongScheme(port_has_tls=True) from None
            raise ConnectionFailed(f"the response is not HTTP: {error}", sent=True, refused=True) from None
        # Not in `on_body`: while the caller handles an exception, the parser loses those of its callbacks.
        if self.status == 400 and self._parts and not self.cluster_id and NEEDS_TLS.search(self._parts[0]):
            raise WrongScheme(port_has_tls=True)
        if self.is_complete:
            self._parser = None

    @property
    def store_index(self) -> int:
        return int(self.headers.get(b"x-etcd-index", b"0"))

    @property
    def etag(self) -> str:
        return self.headers.get(b"etag", b"").decode("latin-1")

    @property
    def is_from_unready_member(self) -> bool:
        return NOT_READY_HEADER.lower().encode() in self.headers

    @property
    def cluster_id(self) -> bytes:
        """The cluster id in the answer's headers, or b""."""
        return self.headers.get(b"x-etcd-cluster-id", b"")

    @property
    def is_unknown_route(self) -> bool:
        """Whether the server has no such path. The APIs' own responses with status 404 are JSON."""
        return self.status == 404 and self.headers.get(b"content-type", b"").startswith(b"text/plain")

    def text(self) -> str:
        return b"".join(self._parts).decode("utf-8", "surrogateescape")

    def json(self) -> Any:
        """The parsed body, or None if it isn't JSON."""
        try:
            return json.loads(b"".join(self._parts))
        except (json.JSONDecodeError, UnicodeDecodeError):
            return None

    def take_lines(self) -> list[bytes]:
        """Returns the complete lines since the last call. At the end of the answer, also an incomplete last line."""
        *lines, rest = b"".join(self._parts).split(b"\n")
        if self.is_complete:
            lines.append(rest)
            rest = b""
        self._parts = [rest]
        return [line for line in lines if line]

    # Called by the parser

    def on_header(self, name: bytes, value: bytes) -> None:
        self.headers[name.lower()] = value

    def on_headers_complete(self) -> None:
        assert self._parser is not None
        self.status, self.has_head = int(self._parser.get_status_code()), True

    def on_body(self, body: bytes) -> None:
        self._parts.append(body)

    def on_message_complete(self) -> None:
        assert self._parser is not None
        self.keeps_connection = bool(self._parser.should_keep_alive())
        self.is_complete = True
