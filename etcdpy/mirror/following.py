"""The changes of the source, as they arrive."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import NamedTuple

from etcdpy.client import AsyncClient, EtcdError, Event, Resync
from etcdpy.client.flow import now
from etcdpy.client.watching import Watching
from etcdpy.mirror.quiet_watch import QuietWatch
from etcdpy.mirror.tree import is_listed, is_within


class Arrival(NamedTuple):
    root: str
    change: Event | Resync
    time: float
    """When it arrived."""


class Following:
    """Watches some parts of the source: `/`, and hidden keys. Their changes wait here, so that the source never waits:
    its history is short, and etcd silently stops sending events to a slow reader."""

    def __init__(self, source: AsyncClient, roots: tuple[str, ...]) -> None:
        self._source = source
        self._watches = {root: QuietWatch(source.session, root) for root in roots}
        self._tasks: list[asyncio.Task[None]] = []
        self._waiting: deque[Arrival] = deque()
        self._news = asyncio.Event()
        self._error: EtcdError | None = None

    async def start(self) -> list[Arrival]:
        """The present state of each part. All later changes come from `take`."""
        found = []
        for root, watching in self._watches.items():
            found.append(Arrival(root, await self._source.run(watching.restart()), now()))
            self._tasks.append(asyncio.create_task(self._receive(root, watching)))
        return found

    @property
    def behind(self) -> int:
        """The number of changes that wait."""
        return len(self._waiting)

    @property
    def since(self) -> float:
        """When the oldest of them arrived."""
        return self._waiting[0].time if self._waiting else float("inf")

    async def take(self, seconds: float) -> list[Arrival]:
        """The changes that have arrived. Waits for the first one, at most so long. `wake` ends it earlier. Raises the
        error that ended a watch, such as PermissionDenied."""
        try:
            async with asyncio.timeout(seconds):
                await self._news.wait()
        except TimeoutError:
            pass
        if self._error:
            raise self._error
        self._news.clear()
        found = [*self._waiting]
        self._waiting.clear()
        return found

    def wake(self) -> None:
        self._news.set()

    async def stop(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for watching in self._watches.values():
            watching.close()

    async def _receive(self, root: str, watching: Watching) -> None:
        try:
            while True:
                change = await self._source.run(watching.next())
                if isinstance(change, Resync) or _concerns(change.node.key, root):
                    self._waiting.append(Arrival(root, change, now()))
                    self._news.set()
        except EtcdError as error:
            self._error = error
            self._news.set()


def _concerns(key: str, root: str) -> bool:
    """etcd's history also shows hidden keys, which a listing of the root would leave out. The removal of a directory
    concerns all roots in it."""
    return is_listed(key, root) or is_within(root, key)
