"""Runs flows with gRPC on asyncio. All calls and watches share one connection to a member."""

from __future__ import annotations

import asyncio
import os
import ssl
from collections import defaultdict
from collections.abc import Awaitable
from functools import partial
from math import inf
from typing import Final, cast

from etcdpy.base.names.resolver import problem_with
from etcdpy.base.protocol import methods
from etcdpy.client.aio.connections import AsyncSource, Connections
from etcdpy.client.aio.pools import Pool, Pools
from etcdpy.client.aio.sockets import connect
from etcdpy.client.aio.timeouts import Timeouts, wake
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.errors import ClientClosed
from etcdpy.client.flow import Call, Effect, Exchange, Overdue, Reply, now
from etcdpy.client.http import ConnectionFailed, ConnectionLost, closed_early, timed_out
from etcdpy.client.sockets import failure_of, is_readable
from etcdpy.client.tls import without_alpn
from etcdpy.client.v3.http2 import Http2, Stream

READ_BYTES: Final = 1 << 18
"""For a plain `Protocol`, asyncio would allocate this much for each read, which costs three system calls."""
READS_AT_ONCE: Final = 1000
"""More wait in the client, where their time in the queue doesn't count against the member."""
_READS: Final = (methods.RANGE.path, methods.TXN.path)
READS_BEFORE_WRITE: Final = 2
"""A busy loop may not know yet that the member has hung up. A call that is not yet written can go to another one."""


class Channel(asyncio.BufferedProtocol):
    """One HTTP/2 connection. It writes once in each turn of the loop."""

    def __init__(self, endpoint: Endpoint, timeouts: Timeouts) -> None:
        self.http2 = Http2(endpoint)
        self.opened_at = inf
        self._loop = asyncio.get_running_loop()
        self._timeouts = timeouts
        self._process = os.getpid()
        self._transport: asyncio.Transport | None = None
        self._descriptor = -1
        self._buffer = memoryview(bytearray(READ_BYTES))
        self._will_write = False
        self._probing: asyncio.TimerHandle | None = None
        self.has_shaken_hands = asyncio.Event()
        """Also set after a failure."""

    @property
    def is_here(self) -> bool:
        """A client may outlive an `asyncio.run`, and a forked child shares the selector of its parent's loop."""
        return self._process == os.getpid() and not self._loop.is_closed()

    def start(self, call: Call, seconds: float) -> Stream:
        stream = self.http2.start(call, seconds)
        self._write_soon()
        if self._probing is None:
            self._probe_later()
        return stream

    def wait(self, stream: Stream, seconds: float) -> Awaitable[None]:
        """Until the stream is ready, or the time is over."""
        woken = self._loop.create_future()
        stream.wake = partial(wake, woken)
        return self._timeouts.wait(woken, seconds)

    def cancel(self, stream: Stream) -> None:
        self.http2.cancel(stream)
        self.tend()

    def retire(self) -> None:
        """It closes after its last call."""
        self.http2.is_retired = True
        self.tend()

    def tend(self) -> None:
        """Call it after each change of `http2`."""
        if (self.http2.is_retired or self.http2.is_suspect) and not self.http2.streams:
            self.close()
        elif not self._will_write and self.http2.has_output:
            self._write_soon()

    def _write_soon(self, reads: int = READS_BEFORE_WRITE) -> None:
        if not self._will_write:
            self._will_write = True
            self._loop.call_soon(self._write, reads)

    def close(self) -> None:
        if not self.is_here:
            return
        self.http2.fail(ConnectionFailed("closed by the caller", sent=True))
        self.has_shaken_hands.set()
        if self._probing is not None:
            self._probing.cancel()
        transport, self._transport = self._transport, None
        if transport is not None:
            transport.abort()

    def _write(self, reads: int) -> None:
        self._will_write = False
        if self._transport is None or self._transport.is_closing():  # `connection_lost` follows
            return
        if reads and is_readable(self._descriptor):
            self._write_soon(reads - 1)
            return
        self._transport.write(self.http2.take_output())
        if self.http2.is_retired:
            self.tend()

    def _probe_later(self) -> None:
        self._probing = self._loop.call_later(max(self.http2.probes_at - now(), 0.01), self._probe)

    def _probe(self) -> None:
        self._probing = None
        if not is_readable(self._descriptor):
            self.http2.probe()
        if self.http2.streams:
            self._probe_later()
        self.tend()

    # Called by asyncio

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's transports are no subclasses
        self._descriptor = transport.get_extra_info("socket").fileno()
        self.tend()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self.http2.receive(self._buffer[:nbytes].tobytes())
        if self.http2.has_settings:
            self.has_shaken_hands.set()
        self.tend()

    def eof_received(self) -> None:
        self.connection_lost(None)

    def connection_lost(self, error: Exception | None) -> None:
        failure = closed_early() if error is None else failure_of(error, sent=True)
        self.http2.fail(failure if isinstance(failure, ConnectionFailed) else closed_early())
        self.close()


class AsyncMessages(AsyncSource):
    def __init__(self, endpoint: Endpoint, channel: Channel, stream: Stream) -> None:
        self.endpoint = endpoint
        self._channel = channel
        self._stream = stream

    def send(self, message: bytes) -> None:
        if self._channel.is_here:
            self._channel.http2.send(self._stream, message)
            self._channel.tend()

    async def receive(self, seconds: float) -> bytes | None:
        if not self._channel.is_here:
            raise ConnectionLost("the stream belongs to another process or event loop", sent=True)
        if not self._stream.is_ready:
            await self._channel.wait(self._stream, seconds)
        if not self._stream.is_ready:
            return None
        message = self._channel.http2.take(self._stream)
        self._channel.tend()
        return message

    def close(self) -> None:
        if self._channel.is_here:
            self._channel.cancel(self._stream)


class PendingReply(AsyncSource):
    """A call from its start to its `Reply`."""

    def __init__(self, channel: Channel, call: Call, deadline: float, seconds: float) -> None:
        self.endpoint = call.endpoint
        self._channel = channel
        self._deadline = deadline
        self._reads = channel.http2.reads
        self._overdue_at = deadline - seconds + call.attempt / 2
        """A call that is dropped earlier, such as a probe that is no longer needed, proves no silence."""
        self._stream = channel.start(call, seconds)
        self._is_late = self._is_done = False

    @property
    def silent_since(self) -> float:
        return self._channel.http2.silent_since

    async def receive(self, seconds: float) -> Reply | None:
        channel, stream = self._channel, self._stream
        if seconds and not stream.is_ready:
            await channel.wait(stream, seconds)
        if not stream.is_ready:
            if stream.has_head:
                await channel.wait(stream, self._deadline - now())
            self._is_late = not stream.is_ready
            if self._is_late:
                return None
        reply = channel.http2.reply(stream, None if stream.is_unary else AsyncMessages(self.endpoint, channel, stream))
        self._is_done = reply.stream is not None or not (stream.unread or stream.id in channel.http2.streams)
        return reply

    def close(self) -> None:
        channel = self._channel
        if not self._is_done and channel.is_here:
            if self._is_late and channel.http2.reads == self._reads and now() >= self._overdue_at:
                channel.http2.is_suspect = True
            channel.cancel(self._stream)


class Channels(Connections):
    """It also performs `Call`. It sets the ALPN protocol of `tls`."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._h2_tls = tls
        super().__init__("", None)

    def _start(self) -> None:
        super()._start()
        self._channels = Pools(partial(ChannelPool, self._h2_tls))

    def _close_pools(self) -> None:
        super()._close_pools()
        self._channels.close()

    async def _perform(self, effect: Effect, interrupted: asyncio.Event | None) -> object:
        if type(effect) is not Call:
            if type(effect) is Exchange and effect.endpoint.is_tls and self._h2_tls is not None:
                self._tls = self._tls or without_alpn(self._h2_tls)
            return await super()._perform(effect, interrupted)
        pool, endpoint, deadline = self._channels.here(), effect.endpoint, now() + effect.seconds
        needs_slot = effect.lingers and effect.path in _READS
        if needs_slot and pool.free_slots:
            pool.free_slots -= 1
        elif needs_slot:
            await pool.await_slot(endpoint, deadline)
        pending = None
        try:
            channel = pool.find(endpoint) or await pool.connect_once(endpoint, min(effect.attempt, deadline - now()))
            left = deadline - now()
            pending = PendingReply(channel, effect, deadline, left)
            if reply := await pending.receive(effect.first_byte if effect.first_byte < left else left):
                return reply
            if not effect.lingers:
                raise timed_out()
            channel.http2.ping_early()
            channel.tend()
            overdue, pending = pending, None
            raise Overdue(overdue)
        finally:
            if pending is not None:
                pending.close()
            if needs_slot:
                pool.release_slot()


class ChannelPool(Pool):
    """A member gets a second connection only if the first takes no more calls."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        super().__init__(READS_AT_ONCE)
        self._tls = tls
        self._channels: defaultdict[str, list[Channel]] = defaultdict(list)
        self._connecting: dict[str, asyncio.Task[ConnectionFailed | None]] = {}
        self._is_closed = False

    def close(self) -> None:
        self._is_closed = True
        super().close()

    def _close_connections(self) -> None:
        super()._close_connections()
        if not self.loop.is_closed():
            for task in self._connecting.values():
                task.cancel()

    def find(self, endpoint: Endpoint) -> Channel | None:
        if self._is_closed:
            raise ClientClosed("this client is closed")
        channels = self._channels[endpoint.url]
        while channels and endpoint.has_failed_since(channels[0].opened_at):
            channels.pop(0).retire()
        for channel in channels:
            if channel.http2.has_room and channel.http2.has_settings:
                return channel
        if any(channel.http2.failure for channel in channels):
            channels[:] = [channel for channel in channels if channel.http2.failure is None]
            if endpoint.learned and endpoint.trusted:  # another cluster may have this URL by now
                raise ConnectionLost("the member has closed the connection", sent=False)
        return None

    async def connect_once(self, endpoint: Endpoint, seconds: float) -> Channel:
        """All callers wait for the same attempt. Raises ConnectionFailed."""
        await asyncio.sleep(0)  # as in `connect`
        deadline = now() + seconds
        if channel := self.find(endpoint):
            return channel
        while True:
            task = self._connecting.get(endpoint.url)
            if task is None or task.done():
                task = self._connecting[endpoint.url] = asyncio.create_task(self._open_channel(endpoint, seconds))
            await asyncio.wait([task], timeout=deadline - now())
            if channel := self.find(endpoint):
                return channel
            if task.done() and not task.cancelled() and (failure := task.result()):
                raise failure.with_traceback(None)
            if now() >= deadline:
                raise ConnectionFailed(problem_with(endpoint.host) or "no connection in time", sent=False, silent=True)

    async def _open_channel(self, endpoint: Endpoint, seconds: float) -> ConnectionFailed | None:
        deadline, channels = now() + seconds, self._channels[endpoint.url]
        try:
            channel, plain = await connect(
                partial(Channel, endpoint, self.timeouts), endpoint, self._tls, seconds, "h2"
            )
        except ConnectionFailed as failure:
            return failure
        channels.append(channel)
        self.sockets[channel] = plain
        try:
            if not self._is_closed:
                await asyncio.wait_for(channel.has_shaken_hands.wait(), deadline - now())
        except TimeoutError:
            channel.http2.fail(ConnectionFailed("no answer in time", sent=False, silent=True))
        finally:
            channel.opened_at = now()
            if self._is_closed or not channel.http2.has_settings:
                channel.close()
        if channel.http2.is_retired:
            return channel.http2.failure if not channel.http2.has_settings else _ended_at_once()
        return None


def _ended_at_once() -> ConnectionFailed:
    return ConnectionLost("the member has closed the new connection", sent=False)
