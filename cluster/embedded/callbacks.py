"""Makes a coroutine of a request that takes a callback, as those of the node do."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

from cluster.command_queue import Asked, Done
from cluster.reads import Reading

Request = Callable[[Done], Asked | Reading | None]


async def result_of(start: Request) -> Any:
    """A result that is an exception is raised. A cancellation withdraws the request, if that is still possible."""
    future = asyncio.get_running_loop().create_future()
    pending = start(lambda result: None if future.done() else future.set_result(result))
    try:
        result = await future
    except asyncio.CancelledError:
        if pending is not None:
            pending.cancel()
        raise
    if isinstance(result, Exception):
        raise result
    return result
