"""One key of the store, and the task that keeps it up to date."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Collection
from typing import Final

from etcdpy.client import AsyncClient, ClientClosed, EtcdError, PermissionDenied, Unavailable, UnknownOutcome
from etcdpy.registry.entry import Entry

log = logging.getLogger(__name__)

AGAIN_SECONDS: Final = 0.5


class Kept:
    """The task brings the key to the wanted value and refreshes it. It ends when it has removed the key."""

    def __init__(
        self,
        etcd: AsyncClient,
        entry: Entry,
        value: str,
        may_refresh: asyncio.Event,
        may_take: Callable[[str], Awaitable[bool]] | None = None,
        remove_inherited: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """While `may_refresh` is clear, the key isn't refreshed, so that it expires. `may_take` is asked if somebody
        else has the key. It is taken over at most once, because a later writer is a successor. If the key is
        removed before that, `remove_inherited` removes the entry of the predecessor."""
        entry.value = value
        self._etcd = etcd
        self._entry = entry
        self._may_refresh = may_refresh
        self._may_take = may_take
        self._remove_inherited = remove_inherited
        self._removal_error: EtcdError | None = None
        self._was_written = False
        self._changed = asyncio.Event()
        self._is_stored = asyncio.Event()
        self._task = asyncio.create_task(self._keep())

    @property
    def key(self) -> str:
        return self._entry.key

    @property
    def has_ended(self) -> bool:
        return self._task.done()

    @property
    def error(self) -> EtcdError | None:
        return self._entry.error or self._removal_error

    @property
    def is_stored(self) -> bool:
        return self._is_stored.is_set()

    def set(self, value: str) -> None:
        if value != self._entry.value:
            self._change(value)

    def refresh_now(self) -> None:
        self._entry.make_due()
        self._changed.set()

    def remove(self) -> None:
        if self._entry.value is not None:
            log.info("%s: removed", self.key)
            self._change(None)

    def leave(self) -> None:
        """Leaves the key to its TTL."""
        self._task.cancel()
        self._is_stored.set()

    def call_at_end(self, callback: Callable[[], None]) -> None:
        self._task.add_done_callback(lambda _: callback())

    async def stored(self) -> None:
        """Waits until the store has the value, or has refused it, or until the key is left."""
        await self._is_stored.wait()

    def _change(self, value: str | None) -> None:
        self._entry.value = value
        self._is_stored.clear()
        self._changed.set()

    async def _keep(self) -> None:
        while True:
            if self._entry.value is not None:
                self._removal_error = None
                await self._may_refresh.wait()
            self._changed.clear()
            seconds = await self._etcd.run(self._entry.update())
            self._was_written |= self._entry.may_exist and self.error is None
            if self._entry.is_taken and await self._tries_again():
                continue
            if self._entry.value is None and not self._was_written and not await self._leaves_nothing():
                continue
            if not isinstance(self.error, Unavailable | UnknownOutcome) and not self._changed.is_set():
                self._is_stored.set()
                if self._entry.value is None and self.error is None:
                    return
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await self._changed.wait()

    async def _leaves_nothing(self) -> bool:
        try:
            if self._remove_inherited is not None:
                await self._remove_inherited()
        except ClientClosed:
            raise
        except EtcdError as error:
            if self._removal_error is None:
                log.warning("%s can't be removed from the registry: %s", self.key, error)
            self._removal_error = error
            await asyncio.sleep(AGAIN_SECONDS)
            return False
        self._removal_error = None
        return True

    async def _tries_again(self) -> bool:
        """Whether to write a key that somebody else had."""
        try:
            replaces = self._may_take is not None and await self._may_take(self.key) and not self._was_written
        except EtcdError as error:  # for example because the key is gone now
            if isinstance(error, PermissionDenied):  # this lasts, so nobody must wait for the key
                self._is_stored.set()
            await asyncio.sleep(AGAIN_SECONDS)
            self._entry.try_again(replaces=False)
            return True
        if replaces:
            self._entry.try_again(replaces=True)
        return replaces


async def removed(keys: Collection[Kept], seconds: float) -> bool:
    """Removes the keys. Returns whether this succeeded in time."""
    for key in keys:
        key.remove()
    if keys:
        await asyncio.wait([key._task for key in keys], timeout=seconds)
    return all(key.has_ended for key in keys)
