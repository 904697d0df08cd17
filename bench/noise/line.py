"""The socket of a noisy connection: with or without TLS, fast or slow, and with several ways to end."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
import struct
from typing import Final

from ..address import HOST, Address

SLOW_BYTES_PER_SECOND: Final = 125_000
SLOW_PIECE_BYTES: Final = 4096
ENDINGS: Final = ("reset", "close", "half-close", "close-notify")
_PIECE_BYTES: Final = 1 << 20
_HALF_CLOSED_SECONDS: Final = 0.05


class Pace:
    """Limits the steps of TLS handshakes in one iteration of the event loop. With hundreds, an iteration would take a
    second, and the quiet client on the shared connection could not send its renewals. More handshakes may begin than
    go on, so they still pile up at the member."""

    def __init__(self) -> None:
        self._first, self._later = asyncio.Semaphore(8), asyncio.Semaphore(4)

    async def turn(self, *, is_first: bool) -> None:
        async with self._first if is_first else self._later:
            await asyncio.sleep(0)


class Line:
    """The rates are in bytes per second, and 0 is no limit. One task may send while another receives."""

    def __init__(self, send_rate: int, receive_rate: int) -> None:
        self.piece_bytes = SLOW_PIECE_BYTES if send_rate else _PIECE_BYTES
        self.sent_bytes = 0
        self._send_rate = send_rate
        self._receive_rate = receive_rate
        self._loop = asyncio.get_running_loop()
        self._tls: ssl.SSLObject | None = None
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._socket = socket.socket()
        self._socket.setblocking(False)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._reset_at_close(True)  # leaves no port in TIME_WAIT
        if receive_rate:
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SLOW_PIECE_BYTES)

    async def connect(self, address: Address, pace: Pace | None = None) -> None:
        await self._loop.sock_connect(self._socket, (HOST, address.port))
        if address.tls is None:
            return
        tls = address.tls.wrap_bio(self._incoming, self._outgoing, server_hostname=HOST)
        while self._tls is None:
            if pace:
                await pace.turn(is_first=not self._incoming.pending)
            with contextlib.suppress(ssl.SSLWantReadError):
                tls.do_handshake()
                self._tls = tls
            await self._send(self._outgoing.read())
            if self._tls is None:
                self._incoming.write(await self._receive())

    async def send(self, data: bytes | memoryview) -> None:
        for at in range(0, len(data), self.piece_bytes):
            piece = memoryview(data)[at : at + self.piece_bytes]
            if self._tls:
                self._tls.write(piece)
            await self._send(self._outgoing.read() if self._tls else piece)

    async def receive(self) -> bytes:
        """Raises EOFError."""
        if self._tls is None:
            return await self._receive()
        records: list[bytes] = []
        while not records:
            try:
                while record := self._tls.read(1 << 14):
                    records.append(record)
                if not records:
                    raise EOFError
            except ssl.SSLWantReadError:
                if not records:
                    self._incoming.write(await self._receive())
        return b"".join(records)

    async def prepare_ending(self, ending: str) -> None:
        """`close` then completes it. With unread data, the kernel always resets."""
        self._reset_at_close(ending == "reset")
        if ending == "close-notify" and self._tls:
            with contextlib.suppress(ssl.SSLError):
                self._tls.unwrap()
            with contextlib.suppress(OSError):
                self._socket.send(self._outgoing.read())
        elif ending == "half-close":
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_WR)
            await asyncio.sleep(_HALF_CLOSED_SECONDS)

    def close(self) -> None:
        self._socket.close()

    def _reset_at_close(self, resets: bool) -> None:
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))

    async def _send(self, data: bytes | memoryview) -> None:
        await self._loop.sock_sendall(self._socket, data)
        self.sent_bytes += len(data)
        if self._send_rate:
            await asyncio.sleep(len(data) / self._send_rate)

    async def _receive(self) -> bytes:
        rate = self._receive_rate
        await asyncio.sleep(SLOW_PIECE_BYTES / rate if rate else 0)
        data = await self._loop.sock_recv(self._socket, SLOW_PIECE_BYTES if rate else _PIECE_BYTES)
        if not data:
            raise EOFError
        return data
