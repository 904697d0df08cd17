"""The way to a key without a task, for all versions of HTTP. A request that can take it is *simple*.

Of its headers, only those matter that affect framing, access or the response. Nothing is refused here: all that is
invalid, forbidden or unusual is left to `App`.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import lru_cache
from typing import Final, TypeAlias

from etcdpy.base.golang.path import BadEscape, clean_path, unescape
from etcdpy.server.http.guard import Guard
from etcdpy.server.login.credentials import NO_CREDENTIALS, Credentials
from etcdpy.server.process.record import MAX_AGENT_LENGTH
from etcdpy.server.process.scheduler import Share
from etcdpy.server.process.work import Work

Reply: TypeAlias = Callable[[object], None]
"""Gets a `Response`, a `LargeResponse` or a `LongPoll`."""

Answer: TypeAlias = Callable[[bytes, Credentials, Work, Reply], None]
"""Answers a request with this body, by calling the function once, now or later."""

Prepare: TypeAlias = Callable[[str, str, str, str | None], Answer | None]
"""Gets the method, path, query and content type of a request. Returns None if the request is not simple. The result is
remembered, so it must not depend on anything else."""

MAX_BODY_BYTES: Final = 60 << 10
"""This fits into the first window of an HTTP/2 stream."""
MAX_IGNORED_HEADERS: Final = 90
MAX_REMEMBERED: Final = 4096
MAX_REMEMBERED_OWN: Final = 8
MAX_REMEMBERED_BYTES: Final = 1024

_USED: Final = b"host|connection|content-type|content-length|transfer-encoding|authorization|user-agent"
_FOR_APP: Final = b"expect|upgrade|trailer|origin|sec-fetch-site|grpc-timeout|grpc-metadata-hasleader"
MEANINGFUL: Final = (*_USED.split(b"|"), *_FOR_APP.split(b"|"), b"grpc-metadata-token")

_KEPT: Final = b"|accept|accept-encoding"
"""Constant headers stay, so that those of a client without a proxy are remembered as they come."""
_NAME: Final = rb"[-!#$%&'*+.^`|~\w]++"
_VALUE: Final = rb":([\t -~\x80-\xff]*+)(?=\r\n[!-~]|\Z)"
_IGNORED_LINE: Final = re.compile(rb"\r\n(?!(?i:%b):)%b%b" % (b"|".join(MEANINGFUL) + _KEPT, _NAME, _VALUE))
_USED_LINE: Final = re.compile(rb"\r\n((?i:%b))%b" % (_USED + _KEPT, _VALUE))
_REQUEST_LINE: Final = re.compile(rb"(GET|PUT|POST|DELETE) (/[!\"$-~]*) HTTP/1\.[01]")
_HOST: Final = re.compile(rb"[A-Za-z0-9.:_\-\[\]]+")


class _Headers:
    """Parses the lines that are not ignored. They are not simple if one is invalid, repeated or for `App`."""

    def __init__(self, lines: bytes, max_body_bytes: int) -> None:
        values: dict[bytes, bytes] = {name.lower(): value.strip() for name, value in _USED_LINE.findall(lines)}
        length, content_type = values.get(b"content-length", b"0"), values.get(b"content-type")
        self.host, self.authorization = values.get(b"host", b""), values.get(b"authorization", b"")
        self.content_length = int(length) if length.isdigit() and len(length) < 10 else -1
        self.content_type = None if content_type is None else content_type.decode("utf-8", "surrogateescape")
        self.agent = values.get(b"user-agent", b"")[:MAX_AGENT_LENGTH].decode("utf-8", "surrogateescape")
        is_valid = len(values) == lines.count(b"\n") and _HOST.fullmatch(self.host) is not None
        connection, encoding = values.get(b"connection", b"").lower(), values.get(b"transfer-encoding")
        self.closes, self.keeps_alive = connection == b"close", connection == b"keep-alive"
        self.is_chunked = encoding == b"chunked" and b"content-length" not in values
        is_valid = is_valid and connection in (b"", b"close", b"keep-alive") and (encoding is None or self.is_chunked)
        self.is_simple = is_valid and 0 <= self.content_length <= max_body_bytes
        self.is_confirmed = False  # httptools has ended a request with these headers after `content_length` bytes


class DirectRoutes:
    """What the connections of a port have in common."""

    def __init__(self, prepare: Prepare, max_body_bytes: int, guard: Guard, names_from_certificates: bool) -> None:
        self._prepare = prepare
        self.max_body_bytes = min(MAX_BODY_BYTES, max_body_bytes)
        self.guard = guard
        self.names_from_certificates = names_from_certificates
        self.headers: dict[bytes, _Headers] = {}
        self.remembered: Callable[[bytes, str | None], Answer | None] = lru_cache(MAX_REMEMBERED)(self.find)

    def find(self, line: bytes, content_type: str | None) -> Answer | None:
        parts = _REQUEST_LINE.fullmatch(line)
        if parts is None:
            return None
        path, _, query = parts[2].decode("ascii").partition("?")
        try:
            path = unescape(path)
        except BadEscape:
            return None
        return self._prepare(parts[1].decode("ascii"), path, query, content_type) if clean_path(path) == path else None


_NO_HEADERS: Final[dict[bytes, _Headers]] = {}
"""It stays empty. Thousands of watches wait, and most of their connections need no table of their own."""


class DirectPath:
    """One connection. `headers` and `credentials` are those of its last simple request."""

    __slots__ = ("_own", "_routes", "_safe_host", "_share", "credentials", "headers", "max_body_bytes")

    def __init__(self, routes: DirectRoutes, share: Share) -> None:
        self.headers: _Headers
        self.credentials = NO_CREDENTIALS
        self.max_body_bytes = routes.max_body_bytes
        self._routes = routes
        self._share = share
        self._own = _NO_HEADERS  # headers with credentials end with their connection
        self._safe_host = b""

    def find(self, line: bytes, lines: bytes) -> Answer | None:
        """None if the request is not simple. Both are as in HTTP/1.1, with CRLF before each of the header `lines`."""
        routes, share = self._routes, self._share
        headers = routes.headers.get(lines) or self._own.get(lines) or self._parse(lines)
        if not headers.is_simple or (headers.is_chunked and line.endswith(b"1.0")):
            return None
        if (headers.content_length or headers.is_chunked) and not line.startswith((b"PUT", b"POST")):
            return None
        if headers.host != self._safe_host and not routes.guard.allows_host(headers.host.decode(), share):
            return None
        self.headers, self._safe_host, share.agent = headers, headers.host, headers.agent
        if self.credentials is NO_CREDENTIALS or headers.authorization != self.credentials.authorization:
            common_name = share.common_name if routes.names_from_certificates else None
            self.credentials = Credentials(headers.authorization, common_name, share.address, share)
        if len(line) + len(headers.content_type or "") > MAX_REMEMBERED_BYTES:
            return routes.find(line, headers.content_type)
        return routes.remembered(line, headers.content_type)

    def _parse(self, lines: bytes) -> _Headers:
        lines, common = _IGNORED_LINE.sub(b"", lines, MAX_IGNORED_HEADERS), self._routes.headers
        headers = common.get(lines) or self._own.get(lines)
        if headers is None:
            headers = _Headers(lines, self._routes.max_body_bytes)
            if headers.authorization and self._own is _NO_HEADERS:
                self._own = {}
            known, limit = (self._own, MAX_REMEMBERED_OWN) if headers.authorization else (common, MAX_REMEMBERED)
            if len(known) >= limit:
                known.clear()
            if headers.is_simple and len(lines) <= MAX_REMEMBERED_BYTES:
                known[lines] = headers
        return headers
