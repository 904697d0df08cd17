"""Delivers the requests of a connection to their methods, and makes a client wait that sends too much.

A client may send one window on a stream before the server acknowledges it. The server doesn't while the call is paused
or congested, or while its message waits for memory (`etcdpy/server/process/memory.py`).
"""

from __future__ import annotations

from collections import OrderedDict
from functools import partial
from typing import Final

from etcdpy.base.protocol.framing import PREFIX_BYTES, MessageReader, is_one_message
from etcdpy.base.protocol.status import INTERNAL, RESOURCE_EXHAUSTED, StatusError
from etcdpy.server.grpc.call import Call, Receiver, status_of
from etcdpy.server.grpc.outbox import Outbox
from etcdpy.server.process.memory import PROGRESS_BYTES, UNCOUNTED_BYTES
from etcdpy.server.process.scheduler import SMALL, Job

_TOO_SLOW: Final = StatusError(RESOURCE_EXHAUSTED, "the request arrives too slowly, and others wait for its memory")


class _Requests:
    """The requests of a call, unless it is one small message that is served at once."""

    def __init__(self, call: Call, max_bytes: int, receiver: Receiver | None) -> None:
        self.call = call
        self.reader = MessageReader(max_bytes, call.method.is_gzip)
        self.receiver = receiver
        self.only_message: bytes | None = None  # without a receiver, it waits for the end of the stream
        self.unacknowledged = 0
        self.held_bytes = 0
        self.progress_bytes = 0  # the size of the incomplete message at which it has made progress again


class Inbox(Job):
    """Its steps deliver the requests that had to wait. `held_bytes` counts those without a reservation."""

    def __init__(self, outbox: Outbox, max_message_bytes: int) -> None:
        super().__init__(outbox.share, SMALL)
        self.held_bytes = 0
        self._outbox = outbox
        self._http2 = outbox.http2
        self._max_message_bytes = max_message_bytes
        self._requests: dict[int, _Requests] = {}
        self._due: OrderedDict[int, Call] = OrderedDict()

    def open(self, call: Call) -> None:
        """Begins a call with a stream of requests."""
        assert call.method.open is not None
        call.work.make_endless()
        try:
            self._requests[call.id] = _Requests(call, self._max_message_bytes, call.method.open(call))
        except Exception as error:
            call.cancel(status_of(error))

    def receive(self, call: Call, data: bytes, is_last: bool) -> None:
        call.has_all_requests = is_last
        serve = call.method.serve
        if not call.is_open:
            self._http2.acknowledge(call.id, len(data))
        elif is_last and serve is not None and self._can_serve_now(call, data):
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

    def _can_serve_now(self, call: Call, data: bytes) -> bool:
        if not is_one_message(data) or call.id in self._requests:
            return False
        return self.share.has_turn() and self._has_memory(call, len(data) - PREFIX_BYTES)

    def forget(self, stream: int) -> None:
        requests = self._requests.pop(stream, None) if self._requests else None
        if requests is not None:
            self.held_bytes -= requests.held_bytes
            self._due.pop(stream, None)
            self._acknowledge(requests)

    def step(self) -> bool:
        while self._due and self.share.has_turn():
            self._read(self._due.popitem(last=False)[1])
        return bool(self._due)

    def _read_later(self, call: Call) -> None:
        self._due[call.id] = call
        self.schedule()

    def _read(self, call: Call) -> None:
        call.read_on = None
        requests = self._requests.get(call.id)
        if requests is None:
            return
        call.work.name(call.method.name)
        try:
            wants_more = self._deliver_messages(requests)
            if wants_more and call.has_all_requests and call.is_open:
                wants_more = self._deliver_end(requests)
        except Exception as error:
            wants_more = False
            call.cancel(status_of(error))
        if not call.is_open or (call.has_all_requests and wants_more):
            self.forget(call.id)
            return
        reservation = call.reservation
        reserved = reservation.size if reservation is not None and reservation.is_granted else 0
        held_bytes = max(0, requests.reader.size + len(requests.only_message or b"") - reserved)
        self.held_bytes += held_bytes - requests.held_bytes
        requests.held_bytes = held_bytes
        if wants_more:
            self._expect_more(requests)

    def _deliver_messages(self, requests: _Requests) -> bool:
        """Returns False if the call must wait. Then `_read` is called again when it can go on."""
        call, reader = requests.call, requests.reader
        while call.is_open and reader.size:
            if requests.receiver is not None and (call.is_paused or call.is_congested):
                call.read_on = self._read
                return False
            is_complete = reader.has_message()
            if requests.only_message is not None and reader.size >= PREFIX_BYTES:
                raise StatusError(INTERNAL, "cardinality violation: received several requests, and expected one")
            if not self._has_memory(call, reader.needed_bytes):
                return False
            if not is_complete:
                break
            if not self._has_turn(call):
                return False
            self._deliver(requests, reader.take())
        return True

    def _deliver(self, requests: _Requests, message: bytes) -> None:
        """The one request of a call keeps its memory until the response: it may be a proposal by then."""
        call, requests.progress_bytes = requests.call, 0
        if requests.receiver is not None:
            call.release_request()
            self.share.count_request()
            requests.receiver.receive(message)
            return
        requests.only_message = message
        if call.reservation is not None:
            call.reservation.shrink(max(len(message), 1))

    def _deliver_end(self, requests: _Requests) -> bool:
        """Returns False if the call must wait."""
        call = requests.call
        if requests.reader.size:
            raise StatusError(INTERNAL, "unexpected EOF")
        if not self._has_turn(call):
            return False
        if requests.receiver is not None:
            requests.receiver.end_of_requests()
        elif call.method.serve is not None and requests.only_message is not None:
            call.method.serve(call, requests.only_message)
        else:
            raise StatusError(INTERNAL, "cardinality violation: received no request, and expected one")
        return True

    def _has_turn(self, call: Call) -> bool:
        """From here on, the call waits for the server, and not for its client."""
        if call.reservation is not None:
            call.reservation.wait_for_client(None)
        if self.share.has_turn():
            return True
        self._read_later(call)
        return False

    def _has_memory(self, call: Call, size: int) -> bool:
        if size <= UNCOUNTED_BYTES:
            return True
        reservation = call.reservation
        if reservation is None:
            pool = self.share.memory.for_request(size)
            reservation = call.reservation = pool.reserve(self.share, size, partial(self._read_later, call))
        return reservation.is_granted

    def _expect_more(self, requests: _Requests) -> None:
        call, reader = requests.call, requests.reader
        if call.reservation is not None and reader.size >= requests.progress_bytes:
            if reader.needed_bytes and not requests.progress_bytes:
                self._http2.widen_window(call.id, reader.needed_bytes)
            requests.progress_bytes = reader.size + PROGRESS_BYTES
            call.reservation.wait_for_client(partial(call.cancel, _TOO_SLOW))
        elif call.reservation is not None:
            call.reservation.some_data_moved()
        self._acknowledge(requests)

    def _acknowledge(self, requests: _Requests) -> None:
        self._http2.acknowledge(requests.call.id, requests.unacknowledged)
        requests.unacknowledged = 0
        self._outbox.flush_soon()
