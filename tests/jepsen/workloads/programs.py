"""Programs that use our own client for v3. Half of them use `Client`, the others `AsyncClient`.

Unlike the other workloads, they know all members, and their client retries and fails over as it thinks right. So here
the checks judge the client together with the members.
"""

from __future__ import annotations

import asyncio
import itertools
import random
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from tests.jepsen.checks.chain import LAST, PREFIX
from tests.jepsen.client import Client, Result
from tests.jepsen.remote import KINDS
from tests.jepsen.workload import User

MARKS_IN_A_KEY: Final = 100
COMPACT_SECONDS: Final = 2.0
KEPT_REVISIONS: Final = 3
LATE_SECONDS: Final = 3.0
"""Between a list and its watch. Often, a compaction comes meanwhile."""
NEW_WATCH: Final = 0.015
"""The share of a watcher's steps that begin a new watch."""
LOOK_SECONDS: Final = 0.2
FINISH_SECONDS: Final = 30.0
LOCK: Final = "/client-lock/lock"
TTL: Final = 2
PAUSED, LONG = 0.1, 0.05
"""The shares of holders that are paused for longer than their TTL, and that work as long."""


def writes() -> Sequence[User]:
    marks = itertools.count()
    return [Writer(kind, marks) for kind in 2 * KINDS]


def watches() -> Sequence[User]:
    chain = Chain()
    return [
        *(user(kind, chain) for user in (Extender, Watcher, CacheReader) for kind in KINDS),
        Compactor(KINDS[0], chain),
    ]


def locks() -> Sequence[User]:
    return [Holder(kind) for kind in 2 * KINDS]


class Program:
    def __init__(self, kind: str) -> None:
        self.kind = kind

    async def do(self, client: Client, f: str, key: str, asked: Any, *arguments: Any, **fields: Any) -> Result:
        """Records one call of the method `f` of `program.Work`."""
        client.member = client.remote.kind = self.kind

        async def work() -> Result:
            outcome, value, error = await client.remote.call(f, *arguments)
            return Result(value, None, outcome, error)

        return await client.do(f, key, asked, work, **fields)

    async def finish(self, client: Client) -> None:
        """Nothing."""


class Writer(Program):
    """Each write has a mark of its own. `put` writes it to a new key, and `modify` appends it to a shared one."""

    def __init__(self, kind: str, marks: Iterator[int]) -> None:
        super().__init__(kind)
        self._marks = marks

    async def step(self, client: Client, draw: random.Random) -> None:
        mark = next(self._marks)
        f, name = draw.choice((("put", mark), ("modify", mark // MARKS_IN_A_KEY)))
        key = f"/client-writes/{f}/{name}"
        await self.do(client, f, key, str(mark), key, str(mark))

    async def finish(self, client: Client) -> None:
        while (await self.do(client, "scan", "/client-writes/", None, "/client-writes/")).outcome != "ok":
            pass


class Chain:
    """What the users of the chain tell each other: the newest step that was acknowledged, and its revision."""

    def __init__(self) -> None:
        self.step = self.revision = 0
        self.complete = asyncio.Event()


class ChainUser(Program):
    def __init__(self, kind: str, chain: Chain) -> None:
        super().__init__(kind)
        self._chain = chain


class Extender(ChainUser):
    async def step(self, client: Client, draw: random.Random) -> None:
        await self._extend(client)

    async def finish(self, client: Client) -> None:
        while not self._chain.complete.is_set():
            if await self._extend(client):
                self._chain.complete.set()

    async def _extend(self, client: Client) -> bool:
        if found := (await self.do(client, "extend", LAST, None)).value:
            self._chain.step, self._chain.revision = max(found, [self._chain.step, self._chain.revision])
        return bool(found)


class Compactor(ChainUser):
    async def step(self, client: Client, draw: random.Random) -> None:
        await asyncio.sleep(draw.uniform(0, COMPACT_SECONDS))
        if (revision := self._chain.revision - draw.randrange(KEPT_REVISIONS)) > 0:
            await self.do(client, "compact", PREFIX, revision, revision)


class Watcher(ChainUser):
    """The field `watch` of an operation tells the watches apart."""

    _numbers = itertools.count()
    _watch: int | None = None
    _step = 0

    async def step(self, client: Client, draw: random.Random) -> None:
        if self._watch is None or draw.random() < NEW_WATCH:
            await self._begin(client, draw.choice((0, LATE_SECONDS)))
        else:
            await self._take(client)

    async def finish(self, client: Client) -> None:
        """A watch that has fallen silent doesn't get to the last step."""
        await self._chain.complete.wait()
        while self._watch is None:
            await self._begin(client, 0)
        step, deadline = self._chain.step, time.monotonic() + FINISH_SECONDS
        while self._step < step and time.monotonic() < deadline:
            await self._take(client)
        await self._take(client, step)

    async def _begin(self, client: Client, late_seconds: float) -> None:
        number = next(self._numbers)
        found = await self.do(client, "watch", PREFIX, None, PREFIX, late_seconds, watch=number)
        self._watch = number if found.outcome == "ok" else None
        self._note(found.value)

    async def _take(self, client: Client, reaches: int | None = None) -> None:
        await asyncio.sleep(LOOK_SECONDS)
        for change in (await self.do(client, "changes", PREFIX, reaches, watch=self._watch)).value or ():
            self._note(change)

    def _note(self, change: Any) -> None:
        with suppress(KeyError, TypeError):
            items = change["items"] if isinstance(change, dict) else {change[1]: change[2]}
            self._step = int(items[LAST])


class CacheReader(ChainUser):
    _is_open = False

    async def step(self, client: Client, draw: random.Random) -> None:
        await self._read(client, waits=draw.random() < 0.3)
        await asyncio.sleep(draw.uniform(0, LOOK_SECONDS))

    async def finish(self, client: Client) -> None:
        await self._chain.complete.wait()
        deadline = time.monotonic() + FINISH_SECONDS
        while not await self._read(client, waits=True) and time.monotonic() < deadline:
            pass

    async def _read(self, client: Client, *, waits: bool) -> bool:
        if not self._is_open:
            self._is_open = (await self.do(client, "cache", PREFIX, None, PREFIX)).outcome == "ok"
            return False
        revision = self._chain.revision if waits and self._chain.revision else None
        return (await self.do(client, "cached", PREFIX, revision, revision)).outcome == "ok"


class Holder(Program):
    async def step(self, client: Client, draw: random.Random) -> None:
        token = (await self.do(client, "lock", LOCK, None, LOCK, TTL, 2 * TTL, ttl=TTL)).value
        if token is None:
            return
        choice = draw.random()
        end = time.monotonic() + (1.5 * TTL if PAUSED < choice < PAUSED + LONG else 0)
        await self._work(client, token)
        if choice < PAUSED:
            client.remote.pause()
            await asyncio.sleep(draw.uniform(TTL, 2 * TTL))
        await self._work(client, token)
        while time.monotonic() < end:
            await asyncio.sleep(LOOK_SECONDS)
            await self._work(client, token)
        await self.do(client, "unlock", LOCK, token)

    async def _work(self, client: Client, token: int) -> None:
        await self.do(client, "held", LOCK, token)
        await self.do(client, "guarded", LOCK, token, "/client-lock/guarded")
