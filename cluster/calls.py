"""Calls from one member to another, outside raft. They need no disk, so they work while a member's disk hangs.

A CALL message has the number of the call as its `index`, and `[topic, request]` in msgpack as its `context`. A
CALL_RESP has the same number, and the response. Either may get lost, and the caller decides whether to retry. Version
0.4 is the first that knows these messages. An older member closes the connection.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from cluster.codec import pack_value, unpack_value
from cluster.errors import ClusterError
from cluster.members.cluster_version import Version
from cluster.process.logs import get_logger
from cluster.ready import TransportPort
from raft.messages import Message, MessageType

log = get_logger(__name__)

CALLS_SINCE: Final = Version(0, 4)

Respond = Callable[[Any], None]

Handler = Callable[[Any, Respond], None]
"""Gets a request, and responds at most once. Raises ValueError, TypeError or LookupError for a malformed request."""


def _unknown(request: Any, respond: Respond) -> None:
    respond(None)


class Calls:
    def __init__(
        self, member_id: int, transport: TransportPort, monotonic: Callable[[], float], first_number: int
    ) -> None:
        """`first_number` must be random, because responses to an earlier run of this member may arrive."""
        self._member_id = member_id
        self._transport = transport
        self._monotonic = monotonic
        self._number = first_number >> 2
        self._handlers: dict[str, Handler] = {}
        self._open: dict[int, tuple[int, float, Respond]] = {}  # the called member, the time, and the callback

    def serve(self, topic: str, handler: Handler) -> None:
        self._handlers[topic] = handler

    def call(self, to: int, topic: str, request: Any, done: Respond) -> None:
        """`done` gets the response, or a `ClusterError` after the request timeout. A member may call itself. The
        response is None if the member doesn't serve the topic."""
        self._number += 1
        number = self._number
        self._open[number] = to, self._monotonic(), done
        if to == self._member_id:
            self._handlers.get(topic, _unknown)(request, lambda response: self._finish(to, number, response))
        else:
            self._send(MessageType.CALL, to, number, [topic, request])

    def _send(self, kind: int, to: int, number: int, content: Any) -> None:
        self._transport.send([Message(kind, to, self._member_id, index=number, context=pack_value(content))])

    def _finish(self, sender: int, number: int, response: Any) -> None:
        if number in self._open and self._open[number][0] == sender:
            self._open.pop(number)[2](response)

    def receive(self, message: Message) -> None:
        sender, number = message.sender, message.index
        try:
            content = unpack_value(message.context)
            if message.type == MessageType.CALL_RESP:
                self._finish(sender, number, content)
            else:
                topic, request = content
                self._handlers.get(topic, _unknown)(
                    request, lambda response: self._send(MessageType.CALL_RESP, sender, number, response)
                )
        except (ValueError, TypeError, LookupError):
            log.warning("malformed call from a peer dropped", extra={"fields": {"from": f"{sender:x}"}})

    def expire(self, begun_before: float, error: Callable[[], ClusterError]) -> None:
        for number in [number for number, (_, begun, _) in self._open.items() if begun < begun_before]:
            self._open.pop(number)[2](error())
