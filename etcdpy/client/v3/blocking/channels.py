"""Runs flows with gRPC on blocking sockets. Each running call or watch has its own connection, and no thread reads."""

from __future__ import annotations

import ssl
import threading
from typing import Final

from etcdpy.client.blocking.connections import (
    IDLE_CONNECTIONS,
    READ_BYTES,
    BlockingSource,
    Connection,
    Connections,
    Interrupted,
)
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.errors import ClientClosed
from etcdpy.client.flow import Call, Effect, Exchange, Overdue, Reply, now
from etcdpy.client.http import ConnectionFailed, ConnectionLost, closed_early, timed_out
from etcdpy.client.sockets import failure_of, is_readable
from etcdpy.client.tls import without_alpn
from etcdpy.client.v3.http2 import Http2, Stream

TICK_SECONDS: Final = 0.75
"""The usual timeout of the socket. Longer waits consist of several, because a change of it costs a system call."""
SMALL_BYTES: Final = 4096
"""This much always fits into the socket's buffer."""


class Channel(Connection):
    """One HTTP/2 connection. The errors of its socket end the calls in `http2`."""

    alpn = "h2"

    def __init__(self, endpoint: Endpoint, tls: ssl.SSLContext | None, seconds: float) -> None:
        super().__init__(endpoint, tls, seconds)
        self.http2 = Http2(endpoint)

    def shake_hands(self, deadline: float) -> None:
        """Raises ConnectionFailed."""
        while not self.http2.has_settings:
            self._step(deadline)
            if self.http2.failure is not None:
                raise self.http2.failure
            if now() >= deadline and not self.http2.has_settings:
                raise ConnectionFailed("no answer in time", sent=False, silent=True)

    def is_usable(self) -> bool:
        """An idle connection gets frames, too: PING, SETTINGS, GOAWAY."""
        if (descriptor := self._socket.fileno()) < 0:
            return False
        while not self.http2.is_retired and is_readable(descriptor) and self._read(0.0):
            pass
        return not self.http2.is_retired

    def wait(self, stream: Stream, first_byte: float, deadline: float) -> bool:
        """Whether the stream has become ready in time. The arguments are times of `now`."""
        while not stream.is_ready:
            self._step(deadline if stream.has_head else first_byte)
            if stream.is_ready or now() >= (deadline if stream.has_head else first_byte):
                break
        return stream.is_ready

    def flush(self) -> None:
        if self.http2.has_output:
            self._write(self.http2.take_output(), 0.0)

    def _step(self, deadline: float) -> None:
        http2 = self.http2
        if http2.has_output:
            self._write(http2.take_output(), deadline)
        if http2.failure is None and not self._read(min(deadline, http2.probes_at) - now()):
            http2.probe()
            if http2.has_output:  # the time for the PING runs, also if the caller waits no longer
                self._write(http2.take_output(), deadline)

    def _write(self, data: bytes, deadline: float) -> None:
        try:
            self._set_timeout(TICK_SECONDS if len(data) <= SMALL_BYTES else max(deadline - now(), 0.1))
            self._socket.sendall(data)
        except OSError as error:
            self._read(0.0)  # the member may have said why it hung up
            self.http2.fail(_failure(error))

    def _read(self, seconds: float) -> bool:
        try:
            self._set_timeout(seconds if seconds < TICK_SECONDS else TICK_SECONDS)
            data = self._socket.recv(READ_BYTES)
        except OSError as error:
            failure = _failure(error)
            if not failure.silent or error.errno:  # with a number, it is the kernel that has given up
                self.http2.fail(failure)
            return False
        if data:
            self.http2.receive(data)
        else:
            self.http2.fail(closed_early())
        return bool(data)


def _failure(error: OSError) -> ConnectionFailed:
    """Raises the exception of a signal handler."""
    failure = failure_of(error, sent=True)
    if not isinstance(failure, ConnectionFailed):
        raise failure
    return failure


class BlockingMessages(BlockingSource):
    """Its connection ends with it, because another thread may interrupt it at any time."""

    def __init__(self, endpoint: Endpoint, channel: Channel, stream: Stream) -> None:
        self.endpoint = endpoint
        self._channel = channel
        self._stream = stream
        self._is_interrupted = False

    def send(self, message: bytes) -> None:
        self._channel.http2.send(self._stream, message)

    def receive(self, seconds: float) -> bytes | None:
        deadline = now() + seconds
        is_ready = self._channel.wait(self._stream, deadline, deadline)
        if self._is_interrupted:
            raise Interrupted
        return self._channel.http2.take(self._stream) if is_ready else None

    def interrupt(self) -> None:
        self._is_interrupted = True
        self._channel.interrupt()

    def close(self) -> None:
        self._channel.close()


class PendingReply(BlockingSource):
    def __init__(
        self, channels: Channels, endpoint: Endpoint, channel: Channel, stream: Stream, deadline: float
    ) -> None:
        self.endpoint = endpoint
        self._channels = channels
        self._channel = channel
        self._stream = stream
        self._deadline = deadline
        self._has_replied = False

    @property
    def silent_since(self) -> float:
        return self._channel.http2.silent_since

    def receive(self, seconds: float) -> Reply | None:
        if not self._channel.wait(self._stream, now() + seconds, self._deadline):
            return None
        reply = self._channels.finish(self.endpoint, self._channel, self._stream)
        self._has_replied = True
        return reply

    def interrupt(self) -> None:
        self._channel.interrupt()

    def close(self) -> None:
        if not self._has_replied:
            self._channel.close()


class Channels(Connections):
    """It also performs `Call`. It sets the ALPN protocol of `tls`."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        super().__init__("", None)
        self._h2_tls = tls

    def _perform(self, effect: Effect, interrupted: threading.Event | None) -> object:
        if type(effect) is Call:
            return self._call(effect)
        if type(effect) is Exchange and effect.endpoint.is_tls and self._h2_tls is not None:
            self._tls = self._tls or without_alpn(self._h2_tls)
        return super()._perform(effect, interrupted)

    def _call(self, call: Call) -> Reply:
        endpoint, deadline = call.endpoint, now() + call.seconds
        idle = self._idle[endpoint.url, Channel]
        channel = self._take_idle(endpoint, idle) or self._connect(endpoint, call.attempt)
        try:
            begin = now()
            stream = channel.http2.start(call, deadline - begin)
            if channel.wait(stream, min(begin + call.first_byte, deadline), deadline):
                return self.finish(endpoint, channel, stream)
            if not call.lingers:
                raise timed_out()
            channel.http2.ping_early()
            channel.flush()
        except BaseException:
            channel.close()
            raise
        raise Overdue(PendingReply(self, endpoint, channel, stream, deadline))

    def finish(self, endpoint: Endpoint, channel: Channel, stream: Stream) -> Reply:
        """The result of a call that is ready. Unless this raises, the channel is no longer the caller's."""
        reply = channel.http2.reply(stream, None if stream.is_unary else BlockingMessages(endpoint, channel, stream))
        if reply.stream is not None:
            return reply
        if stream.unread or channel.http2.streams:
            channel.http2.cancel(stream)
        if stream.is_sending:
            channel.flush()
        idle = self._idle[endpoint.url, Channel]
        if self._is_closed or len(idle) >= IDLE_CONNECTIONS:
            channel.close()
        else:
            idle.append(channel)
        return reply

    def _take_idle(self, endpoint: Endpoint, idle: list[Connection]) -> Channel | None:
        if self._is_closed:
            raise ClientClosed("this client is closed")
        while True:
            try:
                channel = idle.pop()
            except IndexError:
                return None
            assert isinstance(channel, Channel)
            if endpoint.has_failed_since(channel.opened_at):
                channel.close()
                continue
            try:
                if channel.is_usable():
                    return channel
            except BaseException:
                channel.close()
                raise
            channel.close()
            if endpoint.learned and endpoint.trusted:  # another cluster may have this URL by now
                raise ConnectionLost("the member has closed the connection", sent=False)

    def _connect(self, endpoint: Endpoint, seconds: float) -> Channel:
        deadline = now() + seconds
        channel = Channel(endpoint, self._h2_tls, seconds)
        self._adopt(channel)
        try:
            channel.shake_hands(deadline)
        except BaseException:
            channel.close()
            raise
        return channel
