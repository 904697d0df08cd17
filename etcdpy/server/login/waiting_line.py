"""Logins that wait because their address has reached its rate limit for wrong passwords.

Such an address has a waiting line with at most one login for each user, in the order of their arrival. Other logins are
told to try again. So a user can still log in from the address while an attacker there tries the passwords of other
users. A right password gives its attempt back, so many honest users behind one address wait only for bcrypt.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from etcdpy.server.login.rate_limit import RateLimit

MAX_WAITING = 1024
MAX_WAITING_PER_ADDRESS = 256
MAX_WAITING_SECONDS = 30.0
"""Enough for a full line, even if all of its passwords are wrong."""
MIN_PAUSE_SECONDS = 0.05


class _Waiting(NamedTuple):
    allowed: asyncio.Future[bool]
    until: float


_Line = dict[str, _Waiting]


class WaitingLine:
    def __init__(self, rate_limit: RateLimit, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep) -> None:
        self._rate_limit = rate_limit
        self._sleep = sleep
        self._lines: dict[str, _Line] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    async def admit(self, user: str, address: str) -> bool:
        """Waits until this login may be checked, and takes its token. Returns False if it is refused."""
        line = self._lines.get(address)
        if line is None:
            if self._rate_limit.take(user, address):
                return True
            line = self._lines[address] = {}
            task = asyncio.get_running_loop().create_task(self._serve(address, line))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        if user in line or len(line) >= MAX_WAITING_PER_ADDRESS or sum(map(len, self._lines.values())) >= MAX_WAITING:
            return False
        allowed: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        line[user] = _Waiting(allowed, self._rate_limit.clock() + MAX_WAITING_SECONDS)
        return await allowed

    async def _serve(self, address: str, line: _Line) -> None:
        while line:
            pause = min(self._rate_limit.seconds_until(user, address) for user in line)
            await self._sleep(max(MIN_PAUSE_SECONDS, pause))
            self._advance(address, line)
        del self._lines[address]

    def _advance(self, address: str, line: _Line) -> None:
        """Admits the logins that are allowed now, and refuses those that have waited too long."""
        now = self._rate_limit.clock()
        for user, waiting in list(line.items()):
            allowed = self._rate_limit.take(user, address)
            if allowed or waiting.until < now:
                del line[user]
                if not waiting.allowed.done():
                    waiting.allowed.set_result(allowed)
