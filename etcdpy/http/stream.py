"""The interface for responses whose body is written in pieces, such as watches."""

from __future__ import annotations

import asyncio
from abc import abstractmethod
from collections.abc import Awaitable, Callable
from typing import Protocol, TypeAlias

from etcdpy.http.responses import Headers
from etcdpy.http.wire import Framing


class Client(Protocol):
    """The connection to the client."""

    def write(self, data: bytes) -> None:
        """Queues data for sending. Does nothing if the connection is closed."""

    @property
    def is_congested(self) -> bool:
        """Whether too much data is waiting to be sent."""

    def drained(self) -> Awaitable[None]:
        """Waits until more data can be sent. A client that does not read is disconnected."""


class Stream(Protocol):
    """A handler may return this instead of a `Response`. The status 200 and `headers` are sent first, then `send` is
    called."""

    @property
    def headers(self) -> Headers: ...

    async def send(self, client: Client, framing: Framing) -> bool:
        """Writes the body in chunks (`wire.chunk`, `wire.last_chunk`). Returns False if the body is incomplete, and the
        connection must be closed. Cancelled when the client disconnects."""


Finish: TypeAlias = Callable[[bytes, bool], None]
"""Gets all bytes after the head, and whether the body is complete. If it is not, the connection must be closed."""


class LongPoll:
    """A `Stream` whose whole body comes at one moment. It needs no task, so the fast lane can serve it, too."""

    def __init__(self, headers: Headers) -> None:
        self.headers = headers

    @abstractmethod
    def wait(self, framing: Framing, finish: Finish) -> None:
        """Calls `finish` once, now or later. That may happen in the middle of a change, so `finish` must only write."""

    @abstractmethod
    def close(self) -> None:
        """Call this once in the end, with or without `wait`. Then `finish` is not called any more."""

    async def send(self, client: Client, framing: Framing) -> bool:
        finished: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

        def finish(rest: bytes, is_complete: bool) -> None:
            if not finished.cancelled():
                client.write(rest)
                finished.set_result(is_complete)

        try:
            self.wait(framing, finish)
            is_complete = await finished
        finally:
            self.close()
        return is_complete
