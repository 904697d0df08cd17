"""Sends messages to one member, or drops them.

The connection's write buffer is the queue. If it has more than `SEND_BUFFER_BYTES`, or if there is no connection,
messages are dropped, because raft repeats all important ones. Raft does not repeat proposals, so up to `WAITING_BYTES`
of them wait for the connection. A late proposal does no harm, because a leader of a later term ignores it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from cluster.process.logs import get_logger
from cluster.transport.frame import PING, FrameError, add_frame
from cluster.transport.stats import TransportStats
from raft.messages import Message, MessageType

SEND_BUFFER_BYTES = 64 << 20  # larger than raft's limit for unacknowledged messages (raft.config)
WAITING_BYTES = 8 << 20
_JOINED_BYTES: Final = 4 << 10
"""Parts that are smaller on average are joined before they are written, because TLS makes a record of each part."""

log = get_logger(__name__)


class Outbound:
    """`send` never waits. `on_dropped` is called after messages were dropped."""

    def __init__(self, member_id: int, stats: TransportStats, on_dropped: Callable[[], None]) -> None:
        self.dropped = 0
        self._member_id = member_id
        self._stats = stats
        self._on_dropped = on_dropped
        self._transport: asyncio.WriteTransport | None = None
        self._waiting = bytearray()
        self._silent = True

    def connected(self, transport: asyncio.WriteTransport) -> None:
        """Uses this connection from now on. First, it sends the waiting proposals."""
        self._transport = transport
        if transport.get_extra_info("sslcontext") is None:
            transport.set_write_buffer_limits(high=0)  # uvloop then sends at once, not at the end of the loop iteration
        if self._waiting:
            waiting, self._waiting = self._waiting, bytearray()
            transport.write(waiting)
            self._stats.follower(self._member_id).sent_bytes += len(waiting)

    def lost(self) -> None:
        self._transport = None

    def send(self, messages: Sequence[Message], now: float) -> None:
        """Writes all messages at once, or drops them. Without a connection, it keeps proposals."""
        transport = self._transport
        if transport is None:
            self._keep_proposals(messages, now)
            return
        if transport.is_closing() or transport.get_write_buffer_size() > SEND_BUFFER_BYTES:
            self._drop(len(messages), _heartbeats(messages))
            return
        parts: list[bytes] = []
        size = self._encode(messages, now, parts)
        if len(parts) == 1:
            transport.write(parts[0])
        elif size <= _JOINED_BYTES * len(parts):
            transport.write(b"".join(parts))
        else:
            transport.writelines(parts)
        self._stats.follower(self._member_id).sent_bytes += size
        self._silent = False

    def ping_if_silent(self) -> None:
        """Sends a ping if nothing was sent since the last call."""
        if self._silent and self._transport is not None:
            self._transport.write(PING)
        self._silent = True

    def _keep_proposals(self, messages: Sequence[Message], now: float) -> None:
        proposals = [message for message in messages if message.type == MessageType.PROP]
        dropped = len(messages) - len(proposals)
        for proposal in proposals:
            parts: list[bytes] = []
            if len(self._waiting) + self._encode([proposal], now, parts) <= WAITING_BYTES:
                self._waiting += b"".join(parts)
            else:
                dropped += 1
        if dropped:
            self._drop(dropped, _heartbeats(messages))

    def _drop(self, count: int, heartbeats: int = 0) -> None:
        """Counts `count` dropped messages, including `heartbeats` heartbeats."""
        self.dropped += count
        self._stats.heartbeats_dropped += heartbeats
        self._stats.follower(self._member_id).failed(count)
        self._on_dropped()

    def _encode(self, messages: Sequence[Message], now: float, parts: list[bytes]) -> int:
        """Appends their frames to `parts`, and returns their size."""
        appends = append_bytes = all_bytes = 0
        follower = self._stats.follower(self._member_id)
        for message in messages:
            try:
                size = add_frame(parts, message)
            except FrameError as error:
                fields = {"peer": f"{self._member_id:x}", "reason": str(error)}
                log.error("message dropped", extra={"fields": fields})
                self._drop(1)
                continue
            all_bytes += size
            if message.type == MessageType.APP:
                appends += 1
                append_bytes += size
                follower.sent(message, now)
        if appends:
            self._stats.sent.add(now, appends, append_bytes)
        return all_bytes


def _heartbeats(messages: Sequence[Message]) -> int:
    return sum([message.type == MessageType.HEARTBEAT for message in messages])
