"""An HTTP server with prepared answers, for commands that need a member in an unusual state."""

from __future__ import annotations

import contextlib
import json
import ssl
from collections.abc import Iterator
from email.message import Message
from http.server import BaseHTTPRequestHandler
from typing import NamedTuple

from tests.support.servers import HttpServer


class Reply(NamedTuple):
    """A body of another type than bytes is sent as JSON."""

    body: object = b""
    status: int = 200
    headers: tuple[tuple[str, str], ...] = ()


class Received(NamedTuple):
    line: str
    """The method and the target, such as `GET /version`."""
    headers: Message
    body: bytes


class Canned(NamedTuple):
    url: str
    received: list[Received]


@contextlib.contextmanager
def canned(*replies: Reply, tls: ssl.SSLContext | None = None) -> Iterator[Canned]:
    """Gives these answers in their order, and then repeats the last one. Its cluster id is 0xc1."""
    received: list[Received] = []

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def answer(self) -> None:
            body, status, headers = replies[min(len(received), len(replies) - 1)]
            sent = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            received.append(Received(f"{self.command} {self.path}", self.headers, sent))
            content = body if isinstance(body, bytes) else json.dumps(body).encode()
            self.send_response_only(status)
            self.send_header("X-Etcd-Cluster-Id", "c1")
            for header in headers:
                self.send_header(*header)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

    for method in ("GET", "HEAD", "PUT", "POST", "DELETE"):
        setattr(Handler, f"do_{method}", Handler.answer)
    with HttpServer(Handler, tls) as server:
        yield Canned(server.url, received)
