"""Runs loads at their rates, in a process of their own, and reports their successes in a file.

A load begins its next round when that is due, not when the last one has ended. So a slow response doesn't lower the
rate, and a process that had no CPU for a moment catches up."""

from __future__ import annotations

import asyncio
import itertools
import json
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple, NoReturn

from etcdpy.client import EtcdError

ROUND_SECONDS: Final = 15.0
BACKLOG_SECONDS: Final = 1.0
"""A load has at most the rounds of this time under way, and drops older ones. So a busy machine lowers the rate, but
causes no timeouts. And no burst after a stall raises the memory of all processes, which would look like a leak."""

TICK: Final = "/soak/tick"
"""A key in both APIs that changes several times a second, so that each watch soon gets an event."""
USER, PASSWORD = "root", "soak"


class Settings(NamedTuple):
    """What the processes with loads get as their argument. The gateway refuses certificates with a common name, so
    there is a `nameless` one, too. Each is a certificate and its key."""

    endpoints: list[str]
    ca: str
    root: tuple[str, str]
    nameless: tuple[str, str]
    docker: str
    dns_port: int
    catalog_port: int
    forwarded_name: str


class AgentSettings(NamedTuple):
    """The same on the host of an agent. Only the idle host has a `guest_address`."""

    name: str
    docker: str
    dns_port: int
    catalog_port: int
    forwarded_name: str
    join: str
    token: str
    guest_address: str


class Refused(Exception):
    """The response was not the one that the load wants."""


class Load(NamedTuple):
    """`round` gets a number that it has never had before. It waits for `seconds` on purpose."""

    name: str
    rate: float
    round: Callable[[int], Awaitable[object]]
    seconds: float = 0


async def run(loads: Sequence[Load], report: Path) -> NoReturn:
    """Rounds may fail, because a member restarts. Any other exception ends the process."""
    done: Counter[str] = Counter()
    failures: dict[str, Counter[str]] = {load.name: Counter() for load in loads}
    clock = asyncio.get_running_loop().time

    async def attempt(load: Load, number: int, room: asyncio.Semaphore) -> None:
        try:
            async with asyncio.timeout(ROUND_SECONDS):
                await load.round(number)
            done[load.name] += 1
        except (OSError, EOFError, EtcdError, Refused) as error:
            failures[load.name][str(error) if isinstance(error, Refused) else type(error).__name__] += 1
        finally:
            room.release()

    async def repeat(load: Load) -> None:
        room, due = asyncio.Semaphore(2 + int(load.rate * (load.seconds + BACKLOG_SECONDS))), clock()
        for number in itertools.count():
            await room.acquire()
            tasks.create_task(attempt(load, number, room))
            due = max(due + 1 / load.rate, clock() - BACKLOG_SECONDS)
            await asyncio.sleep(due - clock())

    async with asyncio.TaskGroup() as tasks:
        for load in loads:
            tasks.create_task(repeat(load))
        while True:
            _write(report, {name: (rate, done[name], failures[name]) for name, rate, *_ in loads})
            await asyncio.sleep(1)


def _write(report: Path, loads: object) -> None:
    draft = report.with_suffix(".tmp")
    draft.write_text(json.dumps(loads))
    draft.replace(report)
