"""Requests, as handlers get them. They are independent of sockets."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from types import MappingProxyType
from typing import NamedTuple

from etcdpy.server.http.responses import Response, text_response
from etcdpy.server.http.stream import Stream
from etcdpy.server.http.wire import bare_error
from etcdpy.server.login.credentials import Credentials
from etcdpy.server.process.work import Work


class BadRequest(Exception):
    """The client gets this status line, and the connection is closed, as in Go's server."""

    def __init__(self, status: str = "400 Bad Request", text: str = "") -> None:
        super().__init__(status)
        self.answer = bare_error(status, text)
        self.response = text_response(text or status, status=int(status[:3]))
        """The same for HTTP/2."""


class BodyTooLarge(Exception):
    """The body is too large. It was not read completely."""


class Request(NamedTuple):
    """`path` is decoded and clean, `query` is not decoded. If a header occurs several times, its first value counts."""

    method: str
    path: str
    query: str
    content_type: str | None
    content_length: int | None
    authorization: str | None
    read: Callable[[int], Awaitable[bytes]]
    """Returns the body. Raises `BodyTooLarge` if it has more bytes than the argument. Can be called only once."""
    work: Work
    common_name: str | None = None
    """With `--client-cert-auth`, the name in the connection's verified client certificate."""
    address: str = ""
    """The client's host."""
    headers: Mapping[str, str] = MappingProxyType({})
    next_piece: Callable[[], Awaitable[bytes]] | None = None
    """Instead of `read`, if the body may go on during the response. It has no timeout, and ends with an empty piece."""

    @property
    def credentials(self) -> Credentials:
        authorization = (self.authorization or "").encode("utf-8", "surrogateescape")
        return Credentials(authorization, self.common_name, self.address, self.work.share)


Handler = Callable[[Request], Awaitable[Response | Stream]]
