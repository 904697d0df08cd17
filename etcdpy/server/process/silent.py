"""Connections whose clients have sent nothing yet.

To connect costs a client nothing, and uses one descriptor here. So a connection that stays silent is closed after
`SILENT_SECONDS`, and when there are too many of them, a new one closes the oldest.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import cast

from cluster.tls.contexts import ProtocolFactory
from etcdpy.server.process.record import REFUSALS

SILENT_SECONDS = 60.0


class SilentConnections:
    """At most `most` connections, the oldest first."""

    def __init__(self, most: int) -> None:
        self._most, self._has_ended = most, False
        self._waiting: dict[object, tuple[float, Callable[[], object]]] = {}
        self._timer: asyncio.TimerHandle | None = None

    def add(self, connection: object, close: Callable[[], object]) -> None:
        """`close` is called when time or room is up, unless the connection is discarded before."""
        if len(self._waiting) >= self._most:
            self.close_oldest()
        self._waiting[connection] = asyncio.get_running_loop().time() + SILENT_SECONDS, close
        if self._has_ended:
            self.close_oldest()
        elif self._timer is None:
            self._close_expired()

    def discard(self, connection: object) -> None:
        self._waiting.pop(connection, None)

    def close_oldest(self) -> None:
        _, close = self._waiting.pop(next(iter(self._waiting)))
        REFUSALS["silent"] += 1
        close()

    def close_all(self) -> None:
        """Also those that are added later: the event loop may have accepted them already."""
        self._has_ended = True
        if self._timer is not None:
            self._timer.cancel()
        while self._waiting:
            self.close_oldest()

    def _close_expired(self) -> None:
        loop = asyncio.get_running_loop()
        self._timer = None
        while self._waiting:
            deadline, _ = next(iter(self._waiting.values()))
            if deadline > loop.time():
                self._timer = loop.call_at(deadline, self._close_expired)
                return
            self.close_oldest()


class FirstByte(asyncio.Protocol):
    """A connection's protocol until a byte has come; then `protocol` makes the next one."""

    def __init__(
        self,
        protocol: ProtocolFactory,
        silent: SilentConnections,
        descriptors: int,
        refuses: Callable[[asyncio.Transport, bytes], bool] | None = None,
    ) -> None:
        """A connection whose descriptor is not below `descriptors` is refused. `refuses` sees the first data, and may
        send a refusal. Then the connection stays silent, and its data is dropped: if it were closed with unread data,
        the client would get a reset instead of the refusal."""
        self._refuses = refuses
        self._is_refused = False
        self._protocol = protocol
        self._silent = silent
        self._descriptors = descriptors
        self._transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's is no subclass of it
        if transport.get_extra_info("socket").fileno() < self._descriptors:
            self._silent.add(self, self._transport.abort)
        else:
            REFUSALS["files"] += 1
            self._transport.abort()

    def data_received(self, data: bytes) -> None:
        if self._is_refused or (self._refuses is not None and self._refuses(self._transport, data)):
            self._is_refused = True
            return
        self._silent.discard(self)
        protocol = cast(asyncio.Protocol, self._protocol())
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)
        protocol.data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self._silent.discard(self)
