"""Receives messages from one member.

A message must come from the member that opened the connection, and be addressed to this one. SNAP messages are not
allowed here, because they have their own connection. Any invalid message closes the connection, with one line in the
log.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import cast

from cluster.process.logs import get_logger
from cluster.transport.frame import FrameError, FrameReader
from raft.messages import Message, MessageType

IDLE_SECONDS = 5.0  # a healthy peer pings every second

log = get_logger(__name__)


class InboundStream:
    """Takes a connection over from the HTTP server's protocol, and tells that protocol when the connection ends. It has
    the methods of `asyncio.Protocol`, but does not inherit from it: that would make the compiled class slower.

    `on_messages(sender, messages, size_bytes)` receives the messages. `closed` is done when the connection has ended.
    """

    def __init__(
        self,
        sender: int,
        member_id: int,
        transport: asyncio.Transport,
        http_protocol: asyncio.Protocol,
        on_messages: Callable[[int, Sequence[Message], int], None],
    ) -> None:
        loop = asyncio.get_running_loop()
        self.sender = sender
        self.closed: asyncio.Future[None] = loop.create_future()
        self._member_id = member_id
        self._transport = transport
        self._http_protocol = http_protocol
        self._on_messages = on_messages
        self._reader = FrameReader()
        self._loop = loop
        self._heard = True
        self._watch = loop.call_later(IDLE_SECONDS / 2, self._check_idle, 0)
        transport.set_protocol(cast(asyncio.Protocol, self))

    def close(self) -> None:
        """Closes the connection immediately."""
        self._transport.abort()

    def data_received(self, data: bytes) -> None:
        self._heard = True
        try:
            messages = self._reader.feed(data)
            for message in messages:
                if message.to != self._member_id:
                    raise FrameError("message for another member")
                if message.sender != self.sender:
                    raise FrameError("message with another member's id as sender")
                if message.type == MessageType.SNAP:
                    raise FrameError("SNAP message on a message stream")
        except FrameError as error:
            self._reject(str(error))
            return
        if messages:
            self._on_messages(self.sender, messages, len(data))

    def eof_received(self) -> bool:
        """Closes the connection when the peer closes its side."""
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        self._watch.cancel()
        self._http_protocol.connection_lost(exc)
        if not self.closed.done():
            self.closed.set_result(None)

    def _check_idle(self, silent_rounds: int) -> None:
        # One silent round is not enough: after a pause of this process, the timer may run before the waiting data is
        # read.
        silent_rounds = 0 if self._heard else silent_rounds + 1
        self._heard = False
        if silent_rounds == 2:
            self._reject(f"no data for {IDLE_SECONDS:g} s")
        else:
            self._watch = self._loop.call_later(IDLE_SECONDS / 2, self._check_idle, silent_rounds)

    def _reject(self, reason: str) -> None:
        log.warning("peer connection closed", extra={"fields": {"peer": f"{self.sender:x}", "reason": reason}})
        self.close()
