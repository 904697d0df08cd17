"""The task that keeps one key up to date, with a store whose writes take a second."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

from etcdpy.registry.containers.kept import Kept, removed
from tests.support.simulated_time import in_simulated_time

REFRESH_SECONDS = 10


class Store:
    """`written` has the value of each write, and None for a removal."""

    def __init__(self) -> None:
        self.written: list[str | None] = []
        self.may_refresh = asyncio.Event()
        self.may_refresh.set()
        self.entry = Mock(error=None)
        self.kept = Kept(Mock(run=self._write), self.entry, "first", self.may_refresh)

    async def _write(self, flow: object) -> float:
        value = self.entry.value
        await asyncio.sleep(1)
        self.written.append(value)
        return REFRESH_SECONDS


def test_a_value_that_changes_during_a_write_is_stored_by_the_next_one() -> None:
    async def scenario() -> None:
        store = Store()
        await asyncio.sleep(0.5)
        store.kept.set("second")
        await asyncio.wait_for(store.kept.stored(), 2)
        assert store.written == ["first", "second"]
        store.kept.set("third")
        await store.kept.stored()
        assert store.written[-1] == "third"

    in_simulated_time(scenario())


def test_the_same_value_is_written_again_only_when_a_refresh_is_due() -> None:
    async def scenario() -> None:
        store = Store()
        await store.kept.stored()
        store.kept.set("first")
        await asyncio.sleep(REFRESH_SECONDS + 2)
        assert store.written == ["first", "first"]

    in_simulated_time(scenario())


def test_a_key_is_not_refreshed_until_this_is_allowed_again() -> None:
    async def scenario() -> None:
        store = Store()
        await store.kept.stored()
        store.may_refresh.clear()
        await asyncio.sleep(3 * REFRESH_SECONDS)
        assert store.written == ["first"]
        store.may_refresh.set()
        await asyncio.sleep(2)
        assert store.written == ["first", "first"]

    in_simulated_time(scenario())


def test_a_failed_removal_is_repeated() -> None:
    async def scenario() -> None:
        store = Store()
        await store.kept.stored()
        store.entry.error = ConnectionError()
        assert not await removed([store.kept], seconds=2)
        store.entry.error = None
        assert await removed([store.kept], seconds=REFRESH_SECONDS + 2)

    in_simulated_time(scenario())


def test_a_key_is_removed_also_while_it_may_not_be_refreshed() -> None:
    async def scenario() -> None:
        store = Store()
        await store.kept.stored()
        store.may_refresh.clear()
        assert await removed([store.kept], seconds=2)

    in_simulated_time(scenario())
