"""The parts of the operating system and of asyncio that a replica uses: clocks, random numbers, tasks and processes.

The simulator replaces them, so that its seed decides everything.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from typing import Any, NamedTuple, Protocol

from cluster.process.forked import run_in_child, with_pauses
from cluster.process.system import FORKS_SAFELY


class Timer(Protocol):
    """`asyncio.TimerHandle`, for example."""

    def cancel(self) -> None: ...


class Task(Awaitable[None], Protocol):
    """`asyncio.Task`, for example."""

    def cancel(self) -> bool: ...


async def in_thread(work: Callable[[], object]) -> None:
    """When cancelled, it waits for the end of the work first, so that two threads never use the same file."""
    running = asyncio.get_running_loop().run_in_executor(None, work)
    try:
        await asyncio.shield(running)
    except asyncio.CancelledError:
        await asyncio.gather(running, return_exceptions=True)
        raise


class Runtime(NamedTuple):
    """`monotonic` is the event loop's clock, in seconds. The others write snapshots: `run_in_child` and `with_pauses`
    are those of `cluster.process.forked`, and the last two are for a state machine with `freeze`. Without
    `run_in_child`, any other one is dumped in the event loop."""

    monotonic: Callable[[], float]
    monotonic_ns: Callable[[], int]
    wall_ns: Callable[[], int]
    random: random.Random
    call_later: Callable[[float, Callable[[], None]], Timer]
    create_task: Callable[[Coroutine[Any, Any, None]], Task]
    run_in_child: Callable[[Callable[[], None]], Coroutine[Any, Any, None]] | None
    with_pauses: Callable[[Iterable[bytes]], Iterable[bytes]]
    in_thread: Callable[[Callable[[], object]], Awaitable[None]] = in_thread
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep


def real_runtime(loop: asyncio.AbstractEventLoop) -> Runtime:
    return Runtime(
        loop.time,
        time.monotonic_ns,
        time.time_ns,
        random.Random(),  # seeded by the operating system, because members must not have the same seed
        loop.call_later,
        loop.create_task,
        run_in_child if FORKS_SAFELY else None,
        with_pauses,
    )
