"""What the stop needs of a connection, in either version of HTTP, and the last step of every port."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from etcdpy.server.http.link import Link
from etcdpy.server.process.work import Work

POLL_SECONDS: Final = 0.005


class Stoppable(Protocol):
    """The stop calls `announce_stop`, `stop_serving` and `close` in this order. It may leave out the first."""

    link: Link

    def open_calls(self) -> list[Work]:
        """Those that have begun to arrive, and whose response is not with the transport yet."""

    def announce_stop(self) -> None:
        """Tells the client that the connection ends, so that its next write goes to another member."""

    def stop_serving(self) -> None:
        """The time for requests is over. The connection ends as soon as the client has what is still due."""

    def is_finished(self) -> bool:
        """After `stop_serving`: whether `close` would cut nothing off."""

    def close(self) -> None: ...


Connections = Callable[[], Sequence[Stoppable]]
"""Returns a new list of those that are open."""


async def close_all(connections: Connections, seconds: float) -> None:
    """The last responses have `seconds` to be written."""
    for each in connections():
        each.stop_serving()
    await until(lambda: all(each.is_finished() for each in connections()), seconds)
    for each in connections():
        each.close()


async def until(is_done: Callable[[], bool], seconds: float) -> None:
    """It polls, so that no request pays for a notification that only the stop needs."""
    loop = asyncio.get_running_loop()
    end = loop.time() + seconds
    while not is_done() and loop.time() < end:  # noqa: ASYNC110
        await asyncio.sleep(POLL_SECONDS)
