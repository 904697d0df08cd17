"""The parts of the agent that run side by side. The first failure ends all of them.

Unlike `asyncio.TaskGroup`, it stops them one by one, the last one first: the member must still run while the others
stop."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any, Self


class Tasks:
    def __init__(self) -> None:
        self._running: list[asyncio.Task[Any]] = []
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """It has the first failure."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.end()
        while self._running:
            await self.stop(self._running[-1])

    def start(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        self._running.append(task := asyncio.create_task(work))
        task.add_done_callback(self._finished)
        return task

    def end(self) -> None:
        if not self.ended.done():
            self.ended.set_result(None)

    async def stop(self, task: asyncio.Task[Any]) -> None:
        """Returns when it has cleaned up."""
        if not task.cancelling():
            task.cancel()
        await asyncio.wait([task])

    def _finished(self, task: asyncio.Task[Any]) -> None:
        self._running.remove(task)
        if not task.cancelled() and (error := task.exception()) is not None and not self.ended.done():
            self.ended.set_exception(error)
