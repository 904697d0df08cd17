"""Delivers the requests of a connection to their methods, and makes a client wait that sends too much.

A client may send 64 KiB on a stream before the server acknowledges them. The server doesn't while the call is paused or
congested, or while other large messages of the connection are on their way.
"""

from __future__ import annotations

import time
from typing import Final

from etcdpy.grpc.call import Call, Receiver, status_of
from etcdpy.grpc.framing import PREFIX_BYTES, MessageReader, is_one_message
from etcdpy.grpc.http2 import STREAM_WINDOW
from etcdpy.grpc.outbox import TURN_SECONDS, Outbox
from etcdpy.grpc.status import INTERNAL, StatusError

MAX_ARRIVING_BYTES: Final = 4 << 20
"""A connection receives messages that are larger than a window only up to this sum, and at least one."""


class _Requests:
    """The requests of a call, unless it is one small message."""

    def __init__(self, call: Call, max_bytes: int, receiver: Receiver | None) -> None:
        self.call = call
        self.reader = MessageReader(max_bytes, call.method.is_gzip)
        self.receiver = receiver
        self.only_message: bytes | None = None  # without a receiver, it waits for the end of the stream
        self.unacknowledged = 0
        self.admitted_bytes = 0
        self.held_bytes = 0


class Inbox:
    def __init__(self, outbox: Outbox, max_message_bytes: int) -> None:
        self.held_bytes = 0
        self._outbox = outbox
        self._http2 = outbox.http2
        self._max_message_bytes = max_message_bytes
        self._requests: dict[int, _Requests] = {}
        self._arriving_bytes = 0
        self._next_large: dict[int, _Requests] = {}

    def open(self, call: Call) -> None:
        """Begins a call with a stream of requests."""
        assert call.method.open is not None
        call.is_endless = True
        try:
            self._requests[call.id] = _Requests(call, self._max_message_bytes, call.method.open(call))
        except Exception as error:
            call.cancel(status_of(error))

    def receive(self, call: Call, data: bytes, is_last: bool) -> None:
        call.has_all_requests = is_last
        serve = call.method.serve
        if not call.is_open:
            self._http2.acknowledge(call.id, len(data))
        elif is_last and serve is not None and is_one_message(data) and call.id not in self._requests:
            self._http2.acknowledge(call.id, len(data))
            try:
                serve(call, data[PREFIX_BYTES:])
            except Exception as error:
                call.cancel(status_of(error))
        else:
            requests = self._requests.get(call.id)
            if requests is None:
                requests = self._requests[call.id] = _Requests(call, self._max_message_bytes, None)
            requests.reader.add(data)
            requests.unacknowledged += len(data)
            self._read(call)

    def forget(self, stream: int) -> None:
        requests = self._requests.pop(stream, None) if self._requests else None
        if requests is not None:
            self.held_bytes -= requests.held_bytes
            self._next_large.pop(stream, None)
            self._acknowledge(requests)
            self._release(requests)

    def _read(self, call: Call) -> None:
        call.read_on = None
        requests = self._requests.get(call.id)
        if requests is None:
            return
        try:
            is_waiting = not self._deliver_messages(requests)
            if call.has_all_requests and call.is_open and not is_waiting:
                self._deliver_end(requests)
        except Exception as error:
            is_waiting = False
            call.cancel(status_of(error))
        if not call.is_open or (call.has_all_requests and not is_waiting):
            self.forget(call.id)
            return
        held_bytes = requests.reader.size + len(requests.only_message or b"")
        self.held_bytes += held_bytes - requests.held_bytes
        requests.held_bytes = held_bytes
        if is_waiting:
            call.read_on = self._read
        elif requests.admitted_bytes or requests.reader.expected <= STREAM_WINDOW:
            self._acknowledge(requests)
        else:
            self._next_large[call.id] = requests
            self._admit()

    def _deliver_messages(self, requests: _Requests) -> bool:
        """Returns False if messages may be left. Then the call is `drained` when it can go on."""
        call, receiver = requests.call, requests.receiver
        until = time.monotonic() + TURN_SECONDS
        while call.is_open and requests.reader.size:
            if receiver is not None and (call.is_paused or call.is_congested):
                return False
            if time.monotonic() > until:
                self._outbox.wait(call)
                return False
            message = requests.reader.take()
            if message is None:
                break
            self._release(requests)
            if receiver is not None:
                receiver.receive(message)
            elif requests.only_message is None:
                requests.only_message = message
            else:
                raise StatusError(INTERNAL, "cardinality violation: received several requests, and expected one")
        return True

    def _deliver_end(self, requests: _Requests) -> None:
        serve = requests.call.method.serve
        if requests.reader.size:
            raise StatusError(INTERNAL, "unexpected EOF")
        if requests.receiver is not None:
            requests.receiver.end_of_requests()
        elif serve is not None and requests.only_message is not None:
            serve(requests.call, requests.only_message)
        else:
            raise StatusError(INTERNAL, "cardinality violation: received no request, and expected one")

    def _admit(self) -> None:
        """Lets the next large messages come."""
        while self._next_large:
            requests = next(iter(self._next_large.values()))
            size = requests.reader.expected
            if self._arriving_bytes and self._arriving_bytes + size > MAX_ARRIVING_BYTES:
                return
            del self._next_large[requests.call.id]
            self._arriving_bytes += size
            requests.admitted_bytes = size
            self._http2.widen_window(requests.call.id, size)
            self._acknowledge(requests)

    def _release(self, requests: _Requests) -> None:
        if requests.admitted_bytes:
            self._arriving_bytes -= requests.admitted_bytes
            requests.admitted_bytes = 0
            self._admit()

    def _acknowledge(self, requests: _Requests) -> None:
        self._http2.acknowledge(requests.call.id, requests.unacknowledged)
        requests.unacknowledged = 0
        self._outbox.flush_soon()
