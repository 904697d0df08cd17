"""A server that answers with prepared bytes, and tells what happens on each of its connections."""

from __future__ import annotations

import contextlib
import http.client
import socket
import ssl
import threading
from typing import Self

SILENCE, HANG_UP = b"", None
WHOLE = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"
BEGUN = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"


def chunk(data: bytes) -> bytes:
    return b"%x\r\n%s\r\n" % (len(data), data)


class Listener:
    """Gives the replies in their order, and then repeats the last one. Connections are numbered from 0."""

    def __init__(self, *replies: bytes | None, tls: ssl.SSLContext | None = None) -> None:
        self._replies, self._tls = replies, tls
        self._socket = socket.create_server(("127.0.0.1", 0))
        self.address = self._socket.getsockname()
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.address[1]}"
        self.connections: list[socket.socket] = []
        self.used: list[int] = []
        """The connection of each request."""
        self.ended: set[int] = set()
        self.bodies: list[bytes] = []
        """Those of the requests that have one."""
        self._threads = [threading.Thread(target=self._accept)]
        self._threads[0].start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                connection, _ = self._socket.accept()
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self.connections.append(connection)
                self._threads.append(threading.Thread(target=self._serve, args=(len(self.connections) - 1,)))
                self._threads[-1].start()

    def _serve(self, number: int) -> None:
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            connection = self.connections[number]
            stack.callback(connection.shutdown, socket.SHUT_WR)
            if self._tls:
                connection = stack.enter_context(self._tls.wrap_socket(connection.dup(), server_side=True))
            incoming = stack.enter_context(connection.makefile("rb"))
            while incoming.readline():
                if length := int(http.client.parse_headers(incoming).get("Content-Length", 0)):
                    self.bodies.append(incoming.read(length))
                reply = self._replies[min(len(self.used), len(self._replies) - 1)]
                self.used.append(number)
                if reply is None:
                    break
                connection.sendall(reply)
        self.ended.add(number)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.shutdown(socket.SHUT_RDWR)
        self._threads[0].join()
        for connection in self.connections:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        for thread in self._threads:
            thread.join()
        for one in (self._socket, *self.connections):
            one.close()
