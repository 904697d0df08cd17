"""A TCP relay between a client and a server. It can close its connections, or stop forwarding their data."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from urllib.parse import urlsplit

from tests.support.servers import TcpServer, disconnect


class Relay(TcpServer):
    def __init__(self, url: str) -> None:
        self.lead_to(url)
        self.latency = 0.0
        """Of all that the server sends."""
        self._pairs: list[tuple[socket.socket, socket.socket]] = []
        self._silent: set[socket.socket] = set()
        self._swallowing = False
        self.requests: list[bytes] = []
        self.gate = threading.Lock()
        """While a test holds this, new connections must wait."""
        super().__init__(self._relay)
        self.url = f"http://127.0.0.1:{self.port}"

    def lead_to(self, url: str) -> None:
        parts = urlsplit(url)
        self._target = (parts.hostname, parts.port)

    def cut(self) -> None:
        """Ends all connections; new ones work."""
        for pair in self._pairs:
            for end in pair:
                disconnect(end)

    def go_silent(self) -> None:
        """Stops forwarding data on the existing connections, without closing them. New ones work."""
        self._silent = {end for pair in self._pairs for end in pair}

    def lose_next_answer(self) -> None:
        """The server handles the next request, but the connection ends before the client gets the response."""
        self._swallowing = True

    def _relay(self, client: socket.socket) -> None:
        with self.gate:
            server = socket.create_connection(self._target)
            self._pairs.append((client, server))
        if self._is_stopped:  # `_interrupt` may have missed this pair
            return
        server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.spawn(self._copy, client, server, False)
        self._copy(server, client, True)

    def _copy(self, source: socket.socket, target: socket.socket, is_answer: bool) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if not is_answer:
                    self.requests.append(data)
                elif self._swallowing:
                    self._swallowing = False
                    break
                if is_answer and self.latency:
                    time.sleep(self.latency)
                if source not in self._silent:
                    target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def _interrupt(self) -> None:
        super()._interrupt()
        self.cut()

    def stop(self) -> None:
        super().stop()
        for _, server in self._pairs:
            server.close()
