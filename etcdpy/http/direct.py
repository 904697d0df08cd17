"""The way to a key without a task, for HTTP/1.1 and HTTP/2. A request that can take it is *simple*.

Of its headers, only those matter that affect framing, access or the response. Nothing is refused here: all that is
invalid, forbidden or unusual is left to `App`.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import lru_cache
from typing import Final, TypeAlias

from etcdpy.golang.path import BadEscape, clean_path, unescape
from etcdpy.http.guard import Guard
from etcdpy.login.credentials import NO_CREDENTIALS, Credentials
from etcdpy.process.scheduler import Share
from etcdpy.process.work import Work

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
MAX_REMEMBERED_BYTES: Final = 1024

_USED: Final = b"host|connection|content-type|content-length|authorization"
_FOR_APP: Final = b"transfer-encoding|expect|upgrade|origin|sec-fetch-site|grpc-timeout|grpc-metadata-hasleader"
MEANINGFUL: Final = (*_USED.split(b"|"), *_FOR_APP.split(b"|"), b"grpc-metadata-token")

_VALUE: Final = rb":([\t -~\x80-\xff]*+)(?=\r\n[!-~]|\Z)"
_IGNORED_LINE: Final = re.compile(rb"\r\n(?!(?i:%b):)[-!#$%%&'*+.^`|~\w]++%b" % (b"|".join(MEANINGFUL), _VALUE))
_USED_LINE: Final = re.compile(rb"\r\n((?i:%b))%b" % (_USED, _VALUE))
_REQUEST_LINE: Final = re.compile(rb"(GET|PUT|POST|DELETE) (/[!\"$-~]*) HTTP/1\.1")
_HOST: Final = re.compile(rb"[A-Za-z0-9.:_\-\[\]]+")


class DirectRoutes:
    """What the connections of a port have in common."""

    def __init__(self, prepare: Prepare, max_body_bytes: int, guard: Guard, names_from_certificates: bool) -> None:
        self._prepare = prepare
        self.max_body_bytes = min(MAX_BODY_BYTES, max_body_bytes)
        self.guard = guard
        self.names_from_certificates = names_from_certificates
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


class DirectPath:
    """One connection. It remembers its last headers; `content_length` and `credentials` are from these."""

    def __init__(self, routes: DirectRoutes, share: Share) -> None:
        self.content_length = 0
        self.credentials = NO_CREDENTIALS
        self._routes = routes
        self._share = share
        self._headers = self._meaningful = b""
        self._is_simple = False
        self._safe_host: bytes | None = None
        self._content_type: str | None = None

    def find(self, line: bytes, headers: bytes) -> Answer | None:
        """None if the request is not simple. Both are as in HTTP/1.1, with CRLF before each header."""
        if headers != self._headers:
            self._headers, meaningful = headers, _IGNORED_LINE.sub(b"", headers, MAX_IGNORED_HEADERS)
            if meaningful != self._meaningful:
                self._meaningful, self._is_simple = meaningful, self._parse(meaningful)
        if not self._is_simple or (self.content_length and not line.startswith(b"P")):  # only PUT and POST have a body
            return None
        if len(line) + len(self._content_type or "") > MAX_REMEMBERED_BYTES:
            return self._routes.find(line, self._content_type)
        return self._routes.remembered(line, self._content_type)

    def _parse(self, headers: bytes) -> bool:
        routes, share = self._routes, self._share
        values: dict[bytes, bytes] = {name.lower(): value.strip() for name, value in _USED_LINE.findall(headers)}
        host, length = values.get(b"host", b""), values.get(b"content-length", b"0")
        if len(values) != headers.count(b"\n") or not length.isdigit() or len(length) > 9:
            return False
        if host != self._safe_host and not (_HOST.fullmatch(host) and routes.guard.allows_host(host.decode(), share)):
            return False
        content_type, authorization = values.get(b"content-type"), values.get(b"authorization", b"")
        self._safe_host, self.content_length = host, int(length)
        self._content_type = None if content_type is None else content_type.decode("utf-8", "surrogateescape")
        if self.credentials is NO_CREDENTIALS or authorization != self.credentials.authorization:
            common_name = share.common_name if routes.names_from_certificates else None
            self.credentials = Credentials(authorization, common_name, share.address)
        stays_open = values.get(b"connection", b"keep-alive").lower() == b"keep-alive"
        return stays_open and self.content_length <= routes.max_body_bytes
