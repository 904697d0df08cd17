"""A program that uses `etcdpy.client.v3`, as a process of its own. So it can be paused, and can have a known bug.

    python -m tests.jepsen.program SOCKET blocking|asyncio ENDPOINTS [BUG]

It reads `[method, argument, ...]` from the socket, calls that method of `Work`, and writes `[outcome, value, error]`.
`remote.py` is the other end. The same code drives both clients: it awaits a result only if that is awaitable.
"""

from __future__ import annotations

import asyncio
import inspect
import json
import socket
import sys
import threading
import traceback
from collections.abc import Iterable
from contextlib import AsyncExitStack, nullcontext
from typing import Any, Final

from etcdpy.client import v3
from tests.jepsen.checks.chain import KEPT, LAST, item_key
from tests.jepsen.checks.surprises import UNEXPECTED
from tests.jepsen.client_bugs import planted

TIMEOUT_SECONDS: Final = 2
"""Shorter than most faults, so that many outcomes are unknown."""
CACHE_READS: Final = 10


async def settled(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


async def entered(stack: AsyncExitStack, manager: Any) -> Any:
    if hasattr(manager, "__aenter__"):
        return await stack.enter_async_context(manager)
    return stack.enter_context(manager)


class Work:
    def __init__(self, etcd: Any) -> None:
        self._etcd = etcd
        self._watching, self._caching, self._locking = AsyncExitStack(), AsyncExitStack(), AsyncExitStack()
        self._changes: list[Any] = []
        self._reader: asyncio.Task[None] | None = None
        self._cache: Any = None
        self._lock: Any = None

    # Writes

    async def put(self, key: str, mark: str) -> int:
        return await settled(self._etcd.put(key, mark))

    async def modify(self, key: str, mark: str) -> int:
        item = await settled(self._etcd.modify(key, lambda old: f"{old.text} {mark}" if old else mark))
        return item.mod_revision

    async def scan(self, prefix: str) -> list[Any]:
        scan = self._etcd.scan(prefix, page=500)
        items = [item async for item in scan] if hasattr(scan, "__aiter__") else list(scan)
        return [[item.key, item.text, item.version] for item in items]

    # The chain of `checks/chain.py`

    async def extend(self) -> list[int] | None:
        """Returns the step and its revision, or None if another program was quicker."""
        last = await settled(self._etcd.get(LAST))
        step = int(last.text) + 1 if last else 1
        changes = [v3.Put(LAST, str(step)), v3.Put(item_key(step), str(step)), v3.Delete(item_key(step - KEPT))]
        result = await settled(self._etcd.transaction(when=[v3.Key(LAST).version == step - 1], then=changes))
        return [step, result.revision] if result else None

    async def compact(self, revision: int) -> int:
        await settled(self._etcd.compact(revision))
        return revision

    async def watch(self, prefix: str, late_seconds: float) -> dict[str, Any]:
        """Lists the keys, and some time later watches them from there. The last watch ends."""
        await self._watching.aclose()
        items = await settled(self._etcd.get_prefix(prefix))
        await asyncio.sleep(late_seconds)
        watch = await entered(
            self._watching, self._etcd.watch(prefix, prefix=True, after=items.revision, previous=True)
        )
        self._changes = []
        if hasattr(watch, "__aiter__"):
            self._reader = asyncio.create_task(_read_in_task(watch, self._changes))
        else:
            threading.Thread(target=_read_in_thread, args=(watch, self._changes), daemon=True).start()
        return _state(items, items.revision)

    async def changes(self) -> list[Any]:
        """What the watch has delivered since the last call."""
        taken = self._changes[:]
        del self._changes[: len(taken)]
        return taken

    async def cache(self, prefix: str) -> None:
        self._cache = await entered(self._caching, self._etcd.cache(prefix))

    async def cached(self, revision: int | None) -> list[Any]:
        """The different contents that some reads find, after a wait for this revision."""
        if revision is not None:
            await settled(self._cache.wait_for(revision, timeout=TIMEOUT_SECONDS))
        found: list[Any] = []
        for _ in range(CACHE_READS):
            at_least = self._cache.revision
            if (state := _state(self._cache.values(), at_least)) not in found:
                found.append(state)
            await asyncio.sleep(0.001)
        return found

    # Locks

    async def lock(self, path: str, ttl: int, wait: float) -> int:
        self._lock = await entered(self._locking, self._etcd.lock(path, ttl=ttl, wait=wait))
        return self._lock.token

    async def held(self) -> bool:
        return self._lock.held

    async def guarded(self, key: str) -> int | None:
        """The revision of a write that needs the lock, or None if it is refused."""
        write = v3.Put(key, str(self._lock.token))
        result = await settled(self._etcd.transaction(when=[self._lock.guard], then=[write]))
        return result.revision if result else None

    async def unlock(self) -> None:
        await self._locking.aclose()


async def _read_in_task(watch: Any, changes: list[Any]) -> None:
    try:
        async for change in watch:
            changes.append(_change(change))
    except Exception as error:
        changes.append({"ended": repr(error)})


def _read_in_thread(watch: Any, changes: list[Any]) -> None:
    try:
        for change in watch:
            changes.append(_change(change))
    except Exception as error:
        changes.append({"ended": repr(error)})


def _change(change: Any) -> Any:
    if isinstance(change, v3.Resync):
        return _state(change.items, change.revision)
    text = change.item.text if change.action == "put" else None
    return [change.revision, change.item.key, text, change.previous and change.previous.text]


def _state(items: Iterable[Any], revision: int) -> dict[str, Any]:
    return {"revision": revision, "items": {item.key: item.text for item in items}}


async def _answer(work: Work, method: str, *arguments: Any) -> list[Any]:
    try:
        return ["ok", await getattr(work, method)(*arguments), None]
    except v3.UnknownOutcome as error:
        return ["info", None, f"UnknownOutcome: {error}"]
    except (v3.EtcdError, TimeoutError) as error:
        return ["fail", None, f"{type(error).__name__}: {error}"]
    except Exception:
        return ["info", None, UNEXPECTED + traceback.format_exc()]


async def _serve(connection: socket.socket, kind: str, endpoints: list[str]) -> None:
    work = Work({"blocking": v3.Client, "asyncio": v3.AsyncClient}[kind](endpoints, timeout=TIMEOUT_SECONDS))
    requests, answers = await asyncio.open_connection(sock=connection)
    async for line in requests:
        answers.write(json.dumps(await _answer(work, *json.loads(line))).encode() + b"\n")


def main(descriptor: str, kind: str, endpoints: str, bug: str | None = None) -> None:
    with planted(bug) if bug else nullcontext():
        asyncio.run(_serve(socket.socket(fileno=int(descriptor)), kind, endpoints.split(",")))


if __name__ == "__main__":
    main(*sys.argv[1:])
