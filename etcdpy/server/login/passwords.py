"""Hashes and checks passwords with bcrypt, in threads with a low priority.

bcrypt ignores everything after 72 bytes, and some implementations everything after a NUL byte, so such passwords are
rejected. Checking an unknown user takes as long as checking a known one. Addresses are served in turn, and so are the
users of an address, so an address that sends many passwords delays only itself.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

import bcrypt

from etcdpy.base.system import lower_thread_priority
from etcdpy.server.login.fair_queue import FairQueue

MAX_PASSWORD_BYTES = 72
MAX_WAITING = 1024
MAX_WAITING_PER_ADDRESS = 256
_NICENESS = 5
"""The threads have a lower priority than the event loop."""

Result = TypeVar("Result")

LIMITED = {"delayed": 0, "refused": 0}
"""Counts the logins of this process that met a limit."""


class BadPassword(ValueError):
    """bcrypt can't use this password. `str()` gives the reason, without the password."""


class Busy(Exception):
    """Too many passwords are waiting, so this one was neither checked nor hashed. The client should try again."""


class Passwords:
    """Belongs to one event loop. `cost` is bcrypt's work factor: an increase by one doubles the time."""

    def __init__(self, cost: int, threads: int = 1) -> None:
        self._cost = cost
        self._pool = ThreadPoolExecutor(threads, "bcrypt", lower_thread_priority, (_NICENESS,))
        self._free_threads = threads
        self._queue: FairQueue[asyncio.Future[None]] = FairQueue()
        self._dummy_hash = b"$2b$%02d$%b" % (cost, b"." * 53)  # no known password has this hash

    async def hash(self, password: bytes) -> str:
        """Raises `BadPassword` or `Busy`."""
        check_length(password)
        hashed = await self._run("", "", bcrypt.hashpw, password, bcrypt.gensalt(self._cost))
        return hashed.decode("ascii")

    async def is_right(self, password: bytes, password_hash: str | None, user: str = "", address: str = "") -> bool:
        """Whether the password matches the hash, which is None for an unknown user. Waiting logins are served in turn,
        by `address` and `user`. Raises `Busy`."""
        hashed = password_hash.encode("utf-8", "surrogateescape") if password_hash is not None else self._dummy_hash
        if hashed.startswith(b"$2a$"):  # only etcd makes these, and its version 3.4 ignored the rest
            password = password[:MAX_PASSWORD_BYTES]
        try:
            check_length(password)
        except BadPassword:
            password, password_hash = b"-", None  # takes as long as any other check, and fails
        return await self._run(address, user, _matches, password, hashed) and password_hash is not None

    def close(self) -> None:
        self._pool.shutdown(wait=False, cancel_futures=True)

    async def _run(
        self, address: str, user: str, function: Callable[[bytes, bytes], Result], first: bytes, second: bytes
    ) -> Result:
        turns = self._queue
        if turns.waiting >= MAX_WAITING or turns.waiting_in(address) >= MAX_WAITING_PER_ADDRESS:
            LIMITED["refused"] += 1
            raise Busy
        loop = asyncio.get_running_loop()
        turn: asyncio.Future[None] = loop.create_future()
        turns.add((address, user), turn)
        self._call_next()
        if not turn.done():
            LIMITED["delayed"] += 1
        try:
            await turn
            return await loop.run_in_executor(self._pool, function, first, second)
        finally:
            if turn.done() and not turn.cancelled():
                self._free_threads += 1
                self._call_next()

    def _call_next(self) -> None:
        while self._free_threads and self._queue.waiting:
            turn = self._queue.take()
            if not turn.done():  # otherwise the request was cancelled
                self._free_threads -= 1
                turn.set_result(None)


def check_length(password: bytes) -> None:
    """Raises `BadPassword`."""
    if len(password) > MAX_PASSWORD_BYTES:
        raise BadPassword(f"a password longer than {MAX_PASSWORD_BYTES} bytes")
    if b"\x00" in password:
        raise BadPassword("a password with a NUL byte")


def _matches(password: bytes, hashed: bytes) -> bool:
    try:
        return bcrypt.checkpw(password, hashed)
    except ValueError:  # the log contains an invalid hash
        return False
