"""The socket of a client, as both versions of HTTP use it."""

from __future__ import annotations

import asyncio
from typing import Final

NO_DESCRIPTOR: Final = -1


class Link:
    """Only the connection that has made it may pause it. Two owners would undo each other's pauses, and the member
    would read without a limit.

    `descriptor` is for `two_threads.py`. With TLS there is none, because only the transport may write."""

    __slots__ = ("_is_paused", "descriptor", "transport")

    def __init__(self, transport: asyncio.Transport) -> None:
        self.transport = transport
        socket = None if transport.get_extra_info("sslcontext") else transport.get_extra_info("socket")
        self.descriptor: int = NO_DESCRIPTOR if socket is None else socket.fileno()
        self._is_paused = False

    def pause_reading(self, is_paused: bool) -> None:
        if is_paused != self._is_paused and not self.transport.is_closing():
            self._is_paused = is_paused
            (self.transport.pause_reading if is_paused else self.transport.resume_reading)()

    def write(self, data: bytes) -> None:
        """Does nothing on a closing connection. uvloop would raise an error, perhaps while an event is applied."""
        if not self.transport.is_closing():
            self.transport.write(data)

    def abort(self) -> None:
        """Ends the connection at once. Unsent data is lost."""
        self.transport.abort()
