"""An HTTP server with prepared answers, for commands that need a member in an unusual state."""

from __future__ import annotations

import contextlib
import json
import ssl
import threading
from collections.abc import Iterator
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple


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
        disable_nagle_algorithm = True

        def log_message(self, *_: object) -> None:
            """It would report each attempt with gRPC on stderr, which tests compare."""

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
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield Canned(f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}", received)
        finally:
            server.shutdown()
