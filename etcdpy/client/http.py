"""HTTP/1.1 without sockets: it encodes requests and parses answers. Both clients use it."""

from __future__ import annotations

import json
from typing import Any, Final

from httptools import HttpParserCallbackError, HttpParserError, HttpResponseParser

FORM: Final = "Content-Type: application/x-www-form-urlencoded\r\n"
JSON: Final = "Content-Type: application/json\r\n"


class ConnectionFailed(Exception):
    """A connection couldn't be opened, ended too early, or got no answer in time.

    `sent` is true if a byte of the request may have been sent. Otherwise, even a write can be repeated. `silent` is
    true if the server accepted the connection, but didn't answer in time."""

    def __init__(self, reason: str, *, sent: bool, silent: bool = False) -> None:
        super().__init__(reason)
        self.sent = sent
        self.silent = silent

    def had_no_effect(self, request: Request) -> bool:
        """Whether the member has closed the connection, and the request has surely changed nothing."""
        return not self.silent and not (self.sent and request.writes)


class Request:
    """One request for any member. An `anonymous` one doesn't contain the user's name and password."""

    __slots__ = ("anonymous", "body", "headers", "method", "target")

    def __init__(self, method: str, target: str, body: str = "", headers: str = "", *, anonymous: bool = False) -> None:
        self.method = method
        self.target = target
        self.body = body
        self.headers = headers
        self.anonymous = anonymous

    @property
    def writes(self) -> bool:
        return self.method != "GET"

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
        length = f"Content-Length: {len(body)}\r\n" if self.writes else ""
        head = f"{self.method} {self.target} HTTP/1.1\r\nHost: {host}\r\n{credentials}{self.headers}{length}\r\n"
        return head.encode("ascii") + body


class Answer:
    """An answer that arrives in pieces. Pass received data to `feed`."""

    __slots__ = ("_parser", "_parts", "has_head", "headers", "is_complete", "keeps_connection")

    def __init__(self) -> None:
        self._parser = HttpResponseParser(self)
        self.headers: dict[bytes, bytes] = {}
        self._parts: list[bytes] = []
        self.has_head = False
        self.is_complete = False
        self.keeps_connection = False

    def feed(self, data: bytes) -> None:
        """Raises ConnectionFailed if the data isn't valid HTTP."""
        try:
            self._parser.feed_data(data)
        except HttpParserCallbackError as error:  # Ctrl-C or another signal came while the parser called a method here
            raise error.__context__ or error from None
        except HttpParserError as error:
            raise ConnectionFailed(f"the answer is no HTTP: {error}", sent=True) from None

    @property
    def status(self) -> int:
        return int(self._parser.get_status_code())

    @property
    def store_index(self) -> int:
        return int(self.headers.get(b"x-etcd-index", b"0"))

    @property
    def cluster_id(self) -> bytes:
        """The cluster id in the answer's headers, or b""."""
        return self.headers.get(b"x-etcd-cluster-id", b"")

    def text(self) -> str:
        return b"".join(self._parts).decode("utf-8", "surrogateescape")

    def json(self) -> Any:
        """The parsed body, or None if it isn't JSON."""
        try:
            return json.loads(b"".join(self._parts))
        except ValueError:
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
        self.has_head = True

    def on_body(self, body: bytes) -> None:
        self._parts.append(body)

    def on_message_complete(self) -> None:
        self.keeps_connection = bool(self._parser.should_keep_alive())
        self.is_complete = True
