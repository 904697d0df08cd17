"""Runs flows with asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import os
import ssl
from abc import abstractmethod
from collections import defaultdict, deque
from collections.abc import Callable
from typing import Final, TypeVar, cast
from weakref import WeakKeyDictionary, WeakSet

from etcdpy.client.endpoints import Endpoint
from etcdpy.client.errors import ClientClosed
from etcdpy.client.flow import Effect, Exchange, Flow, Open, Receive, Sleep, now
from etcdpy.client.http import Answer, ConnectionFailed, Request, closed_early
from etcdpy.client.sockets import failure_of, is_for_another_name, is_readable, set_options

T = TypeVar("T")
P = TypeVar("P", bound=asyncio.BaseProtocol)

IDLE_CONNECTIONS: Final = 256
"""The number of idle connections that are kept for each member."""

REQUESTS_AT_ONCE: Final = 256
"""More requests wait, because a process can open only a limited number of connections, often 1024."""


beginning_watches: Final[WeakKeyDictionary[asyncio.AbstractEventLoop, set[asyncio.Task[None]]]] = WeakKeyDictionary()
"""Watches that don't know their first index yet. Later writes wait for them, so that they see these writes."""


class Interrupted(Exception):
    """Another task has ended this flow."""


class Connection(asyncio.Protocol):
    """One connection to a member, used by one request at a time."""

    def __init__(self) -> None:
        self.is_reused = False
        self.is_fast = False
        self.is_stream = False
        self._transport: asyncio.Transport | None = None
        self._answer: Answer | None = None
        self._waiter: asyncio.Future[None] | None = None
        self._failure: ConnectionFailed | None = None
        self._has_news = False
        self._descriptor = -1
        self._process = os.getpid()
        self._loop = asyncio.get_running_loop()

    @property
    def is_usable(self) -> bool:
        if self._failure is not None or self._loop.is_closed():  # a client may outlive an `asyncio.run`
            return False
        return self._transport is not None and not self._transport.is_closing()

    def has_ended(self) -> bool:
        """Whether an idle connection has ended. asyncio doesn't know this yet if its loop was busy."""
        return self._process != os.getpid() or not self.is_usable or is_readable(self._descriptor)

    def send(self, data: bytes, answer: Answer) -> None:
        """Raises ConnectionFailed."""
        if not self.is_usable:
            raise ConnectionFailed("the connection is closed", sent=False)
        assert self._transport is not None
        self._answer = answer
        self._has_news = False
        self._transport.write(data)

    async def receive(self, seconds: float) -> None:
        """Waits until more of the answer has arrived since the last call. Raises ConnectionFailed."""
        if self._has_news:
            self._has_news = False
            return
        if self._failure is not None:
            raise self._failure
        loop = asyncio.get_running_loop()
        self._waiter = loop.create_future()
        timer = loop.call_later(max(seconds, 0.0), self._give_up)
        if self._transport is not None:
            self._transport.resume_reading()
        try:
            await self._waiter
        finally:
            timer.cancel()
            self._waiter = None

    def close(self) -> None:
        if self._process != os.getpid():  # a forked child shares the selector of its parent's loop
            return
        self._fail(ConnectionFailed("closed by the caller", sent=True))
        if self._transport is not None and not self._loop.is_closed():
            self._transport.abort()

    def _give_up(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_exception(ConnectionFailed("no answer in time", sent=True, silent=True))

    def _fail(self, failure: ConnectionFailed) -> None:
        self._failure = self._failure or failure
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_exception(self._failure)

    # Called by asyncio

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's transports are no subclasses
        self._descriptor = transport.get_extra_info("socket").fileno()

    def data_received(self, data: bytes) -> None:
        if self._answer is None:  # data on an idle connection is an error
            self.close()
            return
        try:
            self._answer.feed(data)
        except ConnectionFailed as failure:
            self._fail(failure)
            return
        if self.is_stream and self._transport is not None:
            self._transport.pause_reading()  # until the next `receive`: events queue on the server, not here
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)
        else:
            self._has_news = True

    def connection_lost(self, error: Exception | None) -> None:
        failure = closed_early() if error is None else failure_of(error, sent=True)
        self._fail(failure if isinstance(failure, ConnectionFailed) else closed_early())


class AsyncSource:
    """The asyncio side of a `Source`."""

    @abstractmethod
    async def receive(self, seconds: float) -> bytes | None: ...


class AsyncStream(AsyncSource):
    def __init__(self, connections: Connections, endpoint: Endpoint, connection: Connection, answer: Answer) -> None:
        self.answer = answer
        self.endpoint = endpoint
        self._connections = connections
        self._connection: Connection | None = connection
        self._lines = deque(answer.take_lines())
        connection.is_stream = True

    async def receive(self, seconds: float) -> bytes | None:
        deadline = now() + seconds
        while not self._lines:
            self._lines += self.answer.take_lines()
            if self._lines:  # perhaps they arrived for an earlier call that was cancelled
                break
            if self.answer.is_complete:
                self.close()
                return b""
            if self._connection is None:
                raise ConnectionFailed("closed by the caller", sent=True)
            try:
                await self._connection.receive(deadline - now())
            except ConnectionFailed as failure:
                if failure.silent:
                    return None
                raise
        return self._lines.popleft()

    def close(self) -> None:
        """After a complete answer, the connection can be used for another request."""
        connection, self._connection = self._connection, None
        if connection is not None:
            self._connections.keep(self.endpoint, connection, self.answer)


class Connections:
    """The idle connections of one client, and the runner of its flows."""

    def __init__(self, credentials: str, tls: ssl.SSLContext | None) -> None:
        self._credentials = credentials
        self._tls = tls
        self._idle: defaultdict[tuple[str, bool], list[Connection]] = defaultdict(list)
        self._all: WeakSet[Connection] = WeakSet()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._slots = asyncio.Semaphore(REQUESTS_AT_ONCE)
        self._is_closed = False

    async def run(self, flow: Flow[T], interrupted: asyncio.Event | None = None) -> T:
        """Raises the exceptions of the flow, and Interrupted when that event is set."""
        try:
            effect = next(flow)
            while True:
                if interrupted is not None and interrupted.is_set():
                    raise Interrupted
                try:
                    result = await self._perform(effect, interrupted)
                except ConnectionFailed as failure:
                    effect = flow.throw(failure)
                else:
                    effect = flow.send(result)
        except StopIteration as end:
            value: T = end.value
            return value
        finally:
            flow.close()

    def keep(self, endpoint: Endpoint, connection: Connection, answer: Answer) -> None:
        """Keeps the connection for another request, if possible."""
        idle = self._idle[endpoint.url, connection.is_fast]
        if answer.keeps_connection and connection.is_usable and not self._is_closed and len(idle) < IDLE_CONNECTIONS:
            connection.is_reused = True
            connection.is_stream = False
            idle.append(connection)
        else:
            connection.close()

    def close(self) -> None:
        """Closes all connections, also those of streams."""
        self._is_closed = True
        for connection in [*self._all]:
            connection.close()

    async def _perform(self, effect: Effect, interrupted: asyncio.Event | None) -> object:
        match effect:
            case Exchange():
                return await self._exchange(effect)
            case Open():
                return await self._open(effect)
            case Receive():
                assert isinstance(effect.stream, AsyncSource)
                return await effect.stream.receive(effect.seconds)
            case Sleep():
                await _sleep(effect.seconds, interrupted)
                return None
        raise TypeError(f"this client can't perform {type(effect).__name__}")

    async def _exchange(self, effect: Exchange) -> Answer:
        loop = asyncio.get_running_loop()
        if effect.request.writes and (beginning := beginning_watches.get(loop)):
            await asyncio.wait(beginning, timeout=effect.seconds)
        if loop is not self._loop:
            self._loop, self._slots = loop, asyncio.Semaphore(REQUESTS_AT_ONCE)
        slots = self._slots
        if slots.locked():
            try:
                async with asyncio.timeout(effect.seconds):
                    await slots.acquire()
            except TimeoutError:
                raise ConnectionFailed("too many requests at the same time", sent=False, silent=True) from None
        else:
            await slots.acquire()
        try:
            return await self._exchange_now(effect)
        finally:
            slots.release()

    async def _exchange_now(self, effect: Exchange) -> Answer:
        endpoint, request, attempt, first_byte, seconds = effect
        deadline = now() + seconds
        connection, answer = await self._begin(endpoint, request, attempt, first_byte)
        while not answer.is_complete:
            await _receive(connection, deadline - now())
        self.keep(endpoint, connection, answer)
        return answer

    async def _open(self, effect: Open) -> AsyncStream:
        endpoint, request, seconds = effect
        deadline = now() + seconds
        connection, answer = await self._begin(endpoint, request, seconds, seconds)
        while not answer.has_head:
            await _receive(connection, deadline - now())
        return AsyncStream(self, endpoint, connection, answer)

    async def _begin(
        self, endpoint: Endpoint, request: Request, attempt: float, first_byte: float
    ) -> tuple[Connection, Answer]:
        """Sends a request and waits for the first bytes of the answer."""
        data = request.encode(endpoint.name, self._credentials)
        while True:
            connection = self._take(endpoint, request) or await self._connect(endpoint, attempt)
            connection.is_fast = request.is_fast
            answer = Answer()
            try:
                connection.send(data, answer)
                await connection.receive(first_byte)
            except BaseException as failure:
                connection.close()
                if connection.is_reused and isinstance(failure, ConnectionFailed) and failure.had_no_effect(request):
                    continue
                raise
            return connection, answer

    def _take(self, endpoint: Endpoint, request: Request) -> Connection | None:
        if self._is_closed:
            raise ClientClosed("this client is closed")
        idle = self._idle[endpoint.url, request.is_fast]
        while idle:
            connection = idle.pop()
            if not connection.has_ended():
                return connection
            connection.close()
        return None

    async def _connect(self, endpoint: Endpoint, seconds: float) -> Connection:
        connection = await connect(Connection, endpoint, self._tls, seconds)
        if self._is_closed:  # `close` was called in the meantime
            connection.close()
            raise ClientClosed("this client is closed")
        self._all.add(connection)
        return connection


async def connect(make: Callable[[], P], endpoint: Endpoint, tls: ssl.SSLContext | None, seconds: float) -> P:
    """Raises ConnectionFailed."""
    try:
        async with asyncio.timeout(seconds):
            transport, protocol = await _connect(make, endpoint, tls)
    except TimeoutError:
        raise ConnectionFailed("no connection in time", sent=False, silent=True) from None
    except (OSError, ValueError) as error:
        raise failure_of(error, sent=False) from None
    with contextlib.suppress(OSError):  # the connection has already ended, as its first use will show
        if connection := transport.get_extra_info("socket"):
            set_options(connection)
    return protocol


async def _connect(
    make: Callable[[], P], endpoint: Endpoint, tls: ssl.SSLContext | None
) -> tuple[asyncio.Transport, P]:
    loop = asyncio.get_running_loop()
    if not endpoint.path:
        return await loop.create_connection(make, endpoint.host, endpoint.port, ssl=tls if endpoint.is_tls else None)
    if not endpoint.is_tls:
        return await loop.create_unix_connection(make, endpoint.path)
    *names, last = endpoint.tls_names
    for name in names:
        try:
            return await loop.create_unix_connection(make, endpoint.path, ssl=tls, server_hostname=name)
        except ssl.SSLError as error:
            if not is_for_another_name(error):
                raise
    return await loop.create_unix_connection(make, endpoint.path, ssl=tls, server_hostname=last)


async def _receive(connection: Connection, seconds: float) -> None:
    try:
        if seconds <= 0:  # the data may never end
            raise ConnectionFailed("no complete answer in time", sent=True, silent=True)
        await connection.receive(seconds)
    except BaseException:
        connection.close()
        raise


async def _sleep(seconds: float, interrupted: asyncio.Event | None) -> None:
    if interrupted is None:
        await asyncio.sleep(seconds)
        return
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await interrupted.wait()
