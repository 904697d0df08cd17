"""Finds out which user sent a request: with bcrypt the first time, with a lookup in a table afterwards.

The table maps a keyed digest of the `Authorization` header to the result, and to the password hash that was checked.
The key exists only in this process. When a user is changed, deleted or created again, the hash changes, and the old
result no longer counts. Wrong credentials are remembered, too, so that repeating them needs no bcrypt and reveals
nothing new.

If the same credentials arrive again during a check, they wait for its result. These may be thousands of requests, so
each then goes on in its client's turn.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import secrets
from collections.abc import Awaitable, Callable
from enum import Enum
from functools import partial
from typing import Final, NamedTuple

from cluster.process.log_limit import LogLimit
from etcdpy.base.moved import logger_name
from etcdpy.server.login.credentials import Client, Credentials, Login, parse_basic, wake
from etcdpy.server.login.passwords import LIMITED, Busy, Passwords
from etcdpy.server.login.rate_limit import RateLimit
from etcdpy.server.login.waiting_line import WaitingLine

log = logging.getLogger(logger_name(__name__))

MAX_REMEMBERED: Final = 10_000
LOG_PAUSE_SECONDS: Final = 10.0
"""The time between two log lines about refused logins, so that an attacker can't fill the log."""


class Unknown(Enum):
    """These credentials are not in the table: bcrypt must check them."""

    UNKNOWN = 0


UNKNOWN: Final = Unknown.UNKNOWN

OnUser = Callable[[str | Unknown | None], object]
"""Receives the user's name, "" for a client that does not log in, None for wrong credentials, or `UNKNOWN` if too many
logins are waiting."""


class _Result(NamedTuple):
    user: str
    password_hash: str | None
    is_right: bool


class Verifier:
    """`hash_of` gives the password hash of a user as of now, None if there is no such user."""

    def __init__(
        self,
        hash_of: Callable[[str], str | None],
        passwords: Passwords,
        rate_limit: RateLimit,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self._hash_of = hash_of
        self._passwords = passwords
        self._rate_limit = rate_limit
        self._waiting_line = WaitingLine(rate_limit, sleep)
        self._log_limit = LogLimit(LOG_PAUSE_SECONDS, clock=rate_limit.clock)
        self._key = secrets.token_bytes(32)
        self._results: dict[bytes, _Result] = {}
        self._checking: dict[bytes, list[tuple[Client | None, OnUser]]] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    def known(self, credentials: Credentials) -> str | Unknown | None:
        """The result of `identify`, if it is known without bcrypt."""
        if not credentials.authorization:
            common_name = credentials.common_name
            return common_name if common_name and self._hash_of(common_name) is not None else ""
        if not credentials.digest:
            credentials.digest = hashlib.blake2b(credentials.authorization, key=self._key, digest_size=32).digest()
        result = self._results.get(credentials.digest)
        if result is None or result.password_hash != self._hash_of(result.user):
            return UNKNOWN
        return result.user if result.is_right else None

    def identify(self, credentials: Credentials, on_user: OnUser) -> None:
        """Calls `on_user` once, either during this call or later."""
        user = self.known(credentials)
        if not isinstance(user, Unknown):
            on_user(user)
            return
        digest, login = credentials.digest, parse_basic(credentials.authorization)
        if login is None:
            on_user(None)
        elif digest in self._checking:
            self._checking[digest].append((credentials.client, on_user))
        else:
            self._checking[digest] = [(credentials.client, on_user)]
            task = asyncio.get_running_loop().create_task(self._check(digest, login, credentials.address))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    def user_of(self, credentials: Credentials) -> asyncio.Future[str | None]:
        """Like `identify`, for coroutines. The future raises `Busy` if too many logins are waiting."""
        future: asyncio.Future[str | None] = asyncio.get_running_loop().create_future()

        def on_user(user: str | Unknown | None) -> None:
            if future.cancelled():
                return
            if isinstance(user, Unknown):
                future.set_exception(Busy())
            else:
                future.set_result(user)

        self.identify(credentials, on_user)
        return future

    async def _check(self, digest: bytes, login: Login, address: str) -> None:
        result: _Result | None = None
        try:
            if await self._waiting_line.admit(login.user, address):
                result = await self._compare(digest, login, address)
            else:
                LIMITED["refused"] += 1
                self._warn("login refused: too many wrong passwords", address)
        except Busy:
            self._warn("login refused: too many logins are waiting", address)
        finally:
            for client, on_user in self._checking.pop(digest):
                wake(client, partial(self._tell, on_user, result))

    def _tell(self, on_user: OnUser, result: _Result | None) -> None:
        """The password may have changed during the check, or since."""
        if result is None:
            on_user(UNKNOWN)
        else:
            on_user(result.user if result.is_right and result.password_hash == self._hash_of(result.user) else None)

    def _warn(self, message: str, address: str) -> None:
        if self._log_limit.passes():
            log.warning(message, extra={"fields": {"address": address}})

    async def _compare(self, digest: bytes, login: Login, address: str) -> _Result:
        password_hash = self._hash_of(login.user)
        is_right = await self._passwords.is_right(login.password, password_hash, login.user, address)
        if len(self._results) >= MAX_REMEMBERED:
            del self._results[next(iter(self._results))]
        result = self._results[digest] = _Result(login.user, password_hash, is_right)
        if is_right:
            self._rate_limit.give_back(login.user, address)
        return result
