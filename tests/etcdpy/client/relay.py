"""A TCP relay between a client and a server. It can close its connections, or stop forwarding their data."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from typing import Self
from urllib.parse import urlsplit


class Relay:
    def __init__(self, url: str) -> None:
        self.lead_to(url)
        self.latency = 0.0
        """Of all that the server sends."""
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        self._pairs: list[tuple[socket.socket, socket.socket]] = []
        self._silent: set[socket.socket] = set()
        self._swallowing = False
        self.requests: list[bytes] = []
        self.gate = threading.Lock()
        """While a test holds this, new connections must wait."""
        self._accepting = threading.Thread(target=self._accept, daemon=True)
        self._accepting.start()

    def lead_to(self, url: str) -> None:
        parts = urlsplit(url)
        self._target = (parts.hostname, parts.port)

    def cut(self) -> None:
        """Ends all connections; new ones work."""
        for pair in self._pairs:
            for end in pair:
                with contextlib.suppress(OSError):
                    end.shutdown(socket.SHUT_RDWR)

    def go_silent(self) -> None:
        """Stops forwarding data on the existing connections, without closing them. New ones work."""
        self._silent = {end for pair in self._pairs for end in pair}

    def lose_next_answer(self) -> None:
        """The server handles the next request, but the connection ends before the client gets the response."""
        self._swallowing = True

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                with self.gate:
                    try:
                        server = socket.create_connection(self._target)
                    except OSError:
                        client.close()
                        raise
                    self._pairs.append((client, server))
                for end in (client, server):
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                for ends in ((client, server, False), (server, client, True)):
                    threading.Thread(target=self._copy, args=ends, daemon=True).start()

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

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._accepting.join(20)  # it may be adding a pair, which would stay open and fail a later test
        self._listener.close()
        self.cut()
        for pair in self._pairs:
            for end in pair:
                end.close()
