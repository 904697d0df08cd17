"""Sends the whole state to a client, while the member goes on working.

The state is frozen, and encoded in steps, as the client reads it. So there is no file on the server, and this also
works with a full disk. While a client reads slowly, the frozen state keeps the values that the stores have dropped in
the meantime. So there are only a few clients at a time, and a slow one is disconnected if another waits.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Generator, Iterator
from contextlib import closing
from typing import Final, TypeAlias

from etcdpy.base.moved import logger_name
from etcdpy.server.member.state_machine import FrozenState, StateMachine
from etcdpy.server.process.record import REFUSALS
from etcdpy.server.process.work import Work

log = logging.getLogger(logger_name(__name__))

MAX_DOWNLOADS: Final = 4
DELIVERED_BYTES: Final = 256 << 10
SLOWEST_BYTES_PER_SECOND: Final = 256 << 10
GRACE_SECONDS: Final = 30.0
"""A client may read slower than `SLOWEST_BYTES_PER_SECOND` for this long."""
PATIENCE_SECONDS: Final = 300.0
"""While no client waits for its turn, each part may take so much longer."""

Encode: TypeAlias = Callable[[FrozenState], Iterator[bytes]]
"""Is called at the moment of the state. Each piece takes little time, and may be empty."""

Deliver: TypeAlias = Callable[[bytes], Awaitable[None]]
"""Sends a piece to the client, and returns when it can take the next one."""


class SnapshotSender:
    """A member has one, for all APIs."""

    def __init__(self, machine: StateMachine) -> None:
        self._machine = machine
        self._turn = asyncio.Semaphore(MAX_DOWNLOADS)
        self._clients = 0  # also those that wait for their turn
        self._deliveries: dict[asyncio.Timeout, float] = {}  # the time at which each is too slow

    async def send(
        self, encode: Encode, deliver: Deliver, is_allowed: Callable[[], Awaitable[bool]], work: Work
    ) -> bool:
        """Returns whether the client has got everything. A client may wait long for its turn, so `is_allowed` is asked
        directly before the state is frozen. Raises ConnectionError if the client has gone or is too slow."""
        if self._turn.locked():
            work.share.throttle("memory")
        self._clients += 1
        self._set_deadlines()
        try:
            async with self._turn:
                if not await is_allowed():
                    return False
                with closing(self._machine.freeze(with_secret=False)) as state:
                    sent = await self._pass_on(encode(state), deliver, work)
        finally:
            self._clients -= 1
            self._set_deadlines()
        log.info("snapshot sent to a client", extra={"fields": {"address": work.share.address, "bytes": sent}})
        return True

    async def _pass_on(self, pieces: Iterator[bytes], deliver: Deliver, work: Work) -> int:
        """Returns the number of bytes."""
        clock = asyncio.get_running_loop().time
        sent, seconds = 0, GRACE_SECONDS
        while part := await work.finish(_next_part(pieces)):
            sent += len(part)
            timeout, due = asyncio.timeout(None), clock() + seconds
            try:
                async with timeout:
                    self._deliveries[timeout] = due
                    self._set_deadlines()
                    await deliver(part)
            except TimeoutError:
                REFUSALS["stalled"] += 1
                raise ConnectionAbortedError("client reads too slowly") from None
            finally:
                del self._deliveries[timeout]
            seconds = min(max(due - clock(), 0.0) + len(part) / SLOWEST_BYTES_PER_SECOND, GRACE_SECONDS)
        return sent

    def _set_deadlines(self) -> None:
        patience = 0.0 if self._clients > MAX_DOWNLOADS else PATIENCE_SECONDS
        for timeout, due in self._deliveries.items():
            if not timeout.expired():
                timeout.reschedule(due + patience)


def _next_part(pieces: Iterator[bytes]) -> Generator[None, None, bytes]:
    """Empty after the last piece."""
    taken, size = [], 0
    for piece in pieces:
        taken.append(piece)
        size += len(piece)
        if size >= DELIVERED_BYTES:
            break
        yield None
    return b"".join(taken)
