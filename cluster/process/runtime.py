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
    """The clocks, randomness and concurrency primitives that a `Replica` uses. A simulator can replace them."""

    monotonic: Callable[[], float]
    """The event loop's clock, in seconds."""
    monotonic_ns: Callable[[], int]
    """A monotonic clock, in nanoseconds."""
    wall_ns: Callable[[], int]
    """The Unix time, in nanoseconds."""
    random: random.Random
    """A random number generator, seeded differently on each member."""
    call_later: Callable[[float, Callable[[], None]], Timer]
    """Schedules a callback after a delay in seconds."""
    create_task: Callable[[Coroutine[Any, Any, None]], Task]
    """Runs a coroutine in the background."""
    run_in_child: Callable[[Callable[[], None]], Coroutine[Any, Any, None]] | None
    """Writes a snapshot in a forked process. If None, a state machine without `freeze` is dumped in the event loop."""
    with_pauses: Callable[[Iterable[bytes]], Iterable[bytes]]
    """Throttles the chunks of a snapshot. See `cluster.process.forked`."""
    in_thread: Callable[[Callable[[], object]], Awaitable[None]] = in_thread
    """Runs blocking work in a thread, for the snapshots of a state machine with `freeze`."""
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
    """Waits for a number of seconds."""


def real_runtime(loop: asyncio.AbstractEventLoop) -> Runtime:
    """Create a `Runtime` backed by the operating system and the given event loop."""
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
