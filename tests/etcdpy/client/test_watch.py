"""The iterators of `blocking/watch.py` and `aio/watch.py` end at once, and close their connections."""

from __future__ import annotations

import asyncio
import gc
import json
import threading
from collections.abc import Callable

import pytest

from etcdpy.client import AsyncClient, Client, Event, Unavailable, session, watching
from etcdpy.client.aio.connections import beginning_watches
from tests.etcdpy.client.dialogue import file
from tests.etcdpy.client.listener import BEGUN, HANG_UP, WHOLE, Listener, chunk
from tests.support.cluster import eventually
from tests.support.waiting import until

EVENTS = [chunk(json.dumps({"action": "set", "node": file("/a", "1", 1, index)}).encode() + b"\n") for index in (1, 2)]
NOWHERE = "http://127.0.0.1:1"


@pytest.fixture(autouse=True)
def _endless_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    """No timer ends a wait in these tests."""
    for name in ("SILENCE_SECONDS", "RETRY_SECONDS"):
        monkeypatch.setattr(watching, name, 1000)
    monkeypatch.setattr("etcdpy.client.search.FIRST_ATTEMPT_SECONDS", 1000)
    monkeypatch.setattr(session, "LEARN_AGAIN_SECONDS", 1000)


def test_the_end_of_the_block_closes_the_connection_for_good(make_client: Callable[..., Client]) -> None:
    with Listener(WHOLE, BEGUN + b"".join(EVENTS)) as member:
        with make_client(member.url, timeout=3000).watch("/a", after=0) as watch:
            assert [next(watch).index, next(watch).index] == [1, 2]
        eventually(lambda: member.used[1] in member.ended, "end of the stream")
        assert list(watch) == list(watch) == []
        assert len(member.used) == 2


@pytest.mark.parametrize(("reply", "requests", "count"), [(BEGUN + EVENTS[0], 2, 1), (HANG_UP, 3, 0)])
def test_another_thread_ends_a_watch_that_waits_for_an_event_or_for_a_member(
    make_client: Callable[..., Client], reply: bytes | None, requests: int, count: int
) -> None:
    with Listener(WHOLE, reply) as member:
        watch = make_client(member.url, timeout=3000).watch("/a", after=0)
        events: list[object] = []
        thread = threading.Thread(target=events.extend, args=(watch,), daemon=True)
        thread.start()
        eventually(lambda: len(member.used) >= requests and len(events) == count, "waiting watch")
        watch.close()
        eventually(lambda: not thread.is_alive(), "end of the iteration")
        eventually(lambda: member.used[1] in member.ended, "end of the stream")
        assert (len(member.used), len(events)) == (requests, count)


def test_the_watch_of_a_closed_client_is_empty(make_client: Callable[..., Client]) -> None:
    client = make_client(NOWHERE)
    watch = client.watch("/a", after=0)
    client.close()
    assert list(watch) == []


def test_a_watch_that_can_not_begin_raises_in_its_iteration_and_logs_nothing(caplog: pytest.LogCaptureFixture) -> None:
    async def work() -> None:
        async with AsyncClient(NOWHERE) as etcd:
            etcd.watch("/unused")
            watch = etcd.watch("/a")
            await until(lambda: len(asyncio.all_tasks()) == 1)
            with pytest.raises(Unavailable):
                await anext(watch)
            await until(lambda: not beginning_watches[asyncio.get_running_loop()])

    asyncio.run(work())
    gc.collect(1)
    assert "no member answered" not in caplog.text


def test_a_watch_goes_on_after_a_cancelled_call(etcdpy_url: str) -> None:
    async def work() -> None:
        async with AsyncClient(etcdpy_url) as etcd, etcd.watch("/cancelled") as watch:
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0):
                    await anext(watch)
            await etcd.set("/cancelled", "1")
            assert isinstance(await anext(watch), Event)

    asyncio.run(work())


def test_another_thread_than_that_of_the_event_loop_can_close_a_watch() -> None:
    async def work() -> None:
        watch = AsyncClient(NOWHERE).watch("/a", after=0)
        await asyncio.to_thread(watch.close)
        assert [event async for event in watch] == []

    asyncio.run(work(), debug=True)  # it refuses calls that are not thread-safe


def test_a_watch_needs_a_running_event_loop() -> None:
    with pytest.raises(RuntimeError, match="no running event loop"):
        AsyncClient(NOWHERE).watch("/a")
