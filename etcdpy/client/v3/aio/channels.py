"""Runs flows with gRPC on asyncio. All calls and watches share one connection to a member."""

from __future__ import annotations

import asyncio
import os
import ssl
from collections.abc import Awaitable
from functools import partial
from typing import Final, cast

from etcdpy.client.aio.connections import AsyncSource, Connections, connect
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.errors import ClientClosed
from etcdpy.client.flow import Call, Effect, Exchange, Reply, now
from etcdpy.client.http import ConnectionFailed, ConnectionLost, closed_early
from etcdpy.client.sockets import failure_of, is_readable
from etcdpy.client.tls import without_alpn
from etcdpy.client.v3.aio.timeouts import Timeouts, wake
from etcdpy.client.v3.http2 import Http2, Stream

READ_BYTES: Final = 1 << 18
"""For a plain `Protocol`, asyncio would allocate this much for each read, which costs three system calls."""
READS_BEFORE_WRITE: Final = 2
"""A busy loop may not know yet that the member has hung up. A call that is not yet written can go to another one."""


class Channel(asyncio.BufferedProtocol):
    """One HTTP/2 connection. It writes once in each turn of the loop."""

    def __init__(self, endpoint: Endpoint) -> None:
        self.http2 = Http2(endpoint)
        self._loop = asyncio.get_running_loop()
        self._timeouts = Timeouts(self._loop)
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

    def start(self, call: Call) -> Stream:
        stream = self.http2.start(call)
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

    def tend(self) -> None:
        """Call it after each change of `http2`."""
        if self.http2.is_retired and not self.http2.streams:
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


class Channels(Connections):
    """It also performs `Call`. It sets the ALPN protocol of `tls`.

    A member gets a second connection only if the first has as many streams as the member allows, or is retired."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        super().__init__("", None)
        self._h2_tls = tls
        if tls is not None:
            tls.set_alpn_protocols(["h2"])
        self._channels: dict[str, list[Channel]] = {}
        self._connecting: dict[str, asyncio.Task[ConnectionFailed | None]] = {}
        self._home: tuple[int, asyncio.AbstractEventLoop] | None = None
        self._inherited: list[object] = []
        """The finalizers of a parent's transports would remove them from the selector that it shares with us."""

    def close(self) -> None:
        super().close()
        for channel in [channel for channels in self._channels.values() for channel in channels]:
            channel.close()
        if self._home is not None and self._home[0] == os.getpid():
            for task in self._connecting.values():
                task.cancel()

    async def _perform(self, effect: Effect, interrupted: asyncio.Event | None) -> object:
        if type(effect) is not Call:
            if type(effect) is Exchange and effect.endpoint.is_tls and self._h2_tls is not None:
                self._tls = self._tls or without_alpn(self._h2_tls)
            return await super()._perform(effect, interrupted)
        deadline = now() + effect.seconds
        channel = self._find(effect.endpoint) or await self._connect_once(effect.endpoint, effect.attempt)
        http2, reads = channel.http2, channel.http2.reads
        stream = channel.start(effect)
        reply: Reply | None = None
        try:
            await channel.wait(stream, min(effect.first_byte, deadline - now()))
            if not stream.is_ready and stream.has_head:
                await channel.wait(stream, deadline - now())
            if not stream.is_ready:
                http2.is_retired |= http2.reads == reads  # the connection may be dead
                raise ConnectionFailed("no answer in time", sent=True, silent=True)
            reply = http2.reply(stream, None if stream.is_unary else AsyncMessages(effect.endpoint, channel, stream))
            return reply
        finally:
            if (reply is None or reply.stream is None) and channel.is_here:
                channel.cancel(stream)

    def _find(self, endpoint: Endpoint) -> Channel | None:
        if self._is_closed:
            raise ClientClosed("this client is closed")
        home = os.getpid(), asyncio.get_running_loop()
        if home != self._home:
            if self._home is not None and self._home[0] != home[0]:
                self._inherited.append((self._channels, self._connecting))
            self._home, self._channels, self._connecting = home, {}, {}
        channels = self._channels.setdefault(endpoint.url, [])
        for channel in channels:
            if channel.http2.has_room and channel.http2.has_settings:
                return channel
        if any(channel.http2.failure for channel in channels):
            channels[:] = [channel for channel in channels if channel.http2.failure is None]
            if endpoint.learned and endpoint.trusted:  # another cluster may have this URL by now
                raise ConnectionLost("the member has closed the connection", sent=False)
        return None

    async def _connect_once(self, endpoint: Endpoint, seconds: float) -> Channel:
        """All callers wait for the same attempt. Raises ConnectionFailed."""
        deadline = now() + seconds
        while True:
            task = self._connecting.get(endpoint.url)
            if task is None or task.done():
                task = self._connecting[endpoint.url] = asyncio.create_task(self._open_channel(endpoint, seconds))
            await asyncio.wait([task], timeout=deadline - now())
            if channel := self._find(endpoint):
                return channel
            if task.done() and not task.cancelled() and (failure := task.result()):
                raise failure.with_traceback(None)
            if now() >= deadline:
                raise ConnectionFailed("no connection in time", sent=False, silent=True)

    async def _open_channel(self, endpoint: Endpoint, seconds: float) -> ConnectionFailed | None:
        deadline, channels = now() + seconds, self._channels[endpoint.url]
        try:
            channel = await connect(partial(Channel, endpoint), endpoint, self._h2_tls, seconds)
        except ConnectionFailed as failure:
            return failure
        channels.append(channel)
        try:
            if not self._is_closed:
                await asyncio.wait_for(channel.has_shaken_hands.wait(), deadline - now())
        except TimeoutError:
            channel.http2.fail(ConnectionFailed("no answer in time", sent=False, silent=True))
        finally:
            if self._is_closed or not channel.http2.has_settings:
                channel.close()
        if channel.http2.is_retired:
            return channel.http2.failure if not channel.http2.has_settings else _ended_at_once()
        return None


def _ended_at_once() -> ConnectionFailed:
    return ConnectionLost("the member has closed the new connection", sent=False)
