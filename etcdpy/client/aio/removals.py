"""Removals of keys that go on when their task is cancelled. Otherwise, the keys would stay for their whole TTL."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Final

REMOVING_SECONDS: Final = 1.0
"""The time that a cancelled task waits until its key is removed. Then this goes on in the background."""

_removing: Final[set[asyncio.Task[None]]] = set()
"""References to the running tasks, because the event loop keeps only weak ones."""


async def remove_after_cancel(removal: Coroutine[None, None, None]) -> None:
    await asyncio.wait([_start(removal)], timeout=REMOVING_SECONDS)


async def remove_despite_cancel(removal: Coroutine[None, None, None]) -> None:
    task = _start(removal)
    try:
        await asyncio.shield(task)
    except asyncio.CancelledError:
        await asyncio.wait([task], timeout=REMOVING_SECONDS)
        raise


def _start(removal: Coroutine[None, None, None]) -> asyncio.Task[None]:
    task = asyncio.create_task(removal)
    _removing.add(task)
    task.add_done_callback(_removing.discard)
    return task
