"""Removals of keys that go on when their task is cancelled. Otherwise, the keys would stay for their whole TTL."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Coroutine, Generator
from contextlib import nullcontext
from typing import Any, Final

REMOVING_SECONDS: Final = 1.0
"""The time that a cancelled task waits until its key is removed. Then this goes on in the background."""

_removing: Final[set[asyncio.Task[None]]] = set()
"""References to the running tasks, because the event loop keeps only weak ones."""


class Removal:
    """It runs whether it is awaited or not. Only who awaits it gets its exception."""

    def __init__(self, removal: Coroutine[None, None, None]) -> None:
        self.task = asyncio.create_task(removal)
        _removing.add(self.task)
        self.task.add_done_callback(_forget)

    def __await__(self) -> Generator[Any, None, None]:
        try:
            yield from asyncio.shield(self.task).__await__()
        except asyncio.CancelledError:
            yield from self.wait_after_cancel().__await__()
            raise

    async def wait_after_cancel(self) -> None:
        """The program may end right after the cancelled task. asyncio cancels a task once, but anyio does it again at
        each `await` outside a shielded scope."""
        anyio = sys.modules.get("anyio")
        with anyio.CancelScope(shield=True) if anyio else nullcontext():
            await asyncio.wait([self.task], timeout=REMOVING_SECONDS)


async def remove_after_cancel(removal: Coroutine[None, None, None]) -> None:
    await Removal(removal).wait_after_cancel()


async def remove_despite_cancel(removal: Coroutine[None, None, None]) -> None:
    await Removal(removal)


async def finish_removals() -> None:
    """For the end of the running loop. `asyncio.run` waits for no task that a cancelled one has created."""
    if tasks := [task for task in _removing.copy() if task.get_loop() is asyncio.get_running_loop()]:
        await asyncio.wait(tasks, timeout=REMOVING_SECONDS)


def _forget(task: asyncio.Task[None]) -> None:
    _removing.discard(task)
    if not task.cancelled():
        task.exception()  # otherwise, asyncio would log it
