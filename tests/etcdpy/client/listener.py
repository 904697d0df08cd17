"""A server that answers with prepared bytes, and tells what happens on each of its connections."""

from __future__ import annotations

import contextlib
import http.client
import socket
import ssl

from tests.support.servers import TcpServer, disconnect, secured

SILENCE, HANG_UP = b"", None
WHOLE = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"
BEGUN = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"


def chunk(data: bytes) -> bytes:
    return b"%x\r\n%s\r\n" % (len(data), data)


class Listener(TcpServer):
    """Gives the replies in their order, and then repeats the last one. Connections are numbered from 0."""

    def __init__(self, *replies: bytes | None, tls: ssl.SSLContext | None = None) -> None:
        self._replies, self._tls = replies, tls
        self.used: list[int] = []
        """The connection of each request."""
        self.ended: set[int] = set()
        self.bodies: list[bytes] = []
        """Those of the requests that have one."""
        super().__init__(self._serve)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.port}"

    def _serve(self, accepted: socket.socket) -> None:
        number = self.connections.index(accepted)
        with (
            contextlib.suppress(OSError),
            secured(accepted, self._tls) as connection,
            connection.makefile("rb") as incoming,
        ):
            while incoming.readline():
                if length := int(http.client.parse_headers(incoming).get("Content-Length", 0)):
                    self.bodies.append(incoming.read(length))
                reply = self._replies[min(len(self.used), len(self._replies) - 1)]
                self.used.append(number)
                if reply is None:
                    break
                connection.sendall(reply)
        disconnect(accepted, socket.SHUT_WR)
        self.ended.add(number)
