"""The context managers of `blocking/recipes.py` and `aio/recipes.py` refresh their key, and can be shared."""

from __future__ import annotations

import asyncio
import signal
import threading
import time
from collections.abc import Callable
from unittest.mock import Mock

import pytest

from etcdpy.client import AsyncClient, Client, Unavailable
from etcdpy.client.flow import Flow
from etcdpy.client.recipes.keeping import Keeping
from etcdpy.client.recipes.lease import Lease
from tests.etcdpy.client.listener import SILENCE, WHOLE, Listener
from tests.etcdpy.client.threads import at_once, wait_for_refreshes
from tests.support.cluster import eventually
from tests.support.waiting import until


@pytest.mark.usefixtures("frequent_refreshes")
def test_a_lock_is_kept_alive(etcd: Client) -> None:
    with etcd.lock("/locks/a", ttl=60) as lock:
        wait_for_refreshes(etcd, "/locks/a")
        assert lock.held


def test_threads_can_share_one_lock_object(etcd: Client) -> None:
    lock = etcd.lock("/locks/a", ttl=10)
    inside: list[int] = []
    most: list[int] = []

    def work(number: int) -> None:
        for _ in range(3):
            with lock:
                inside.append(number)
                time.sleep(0.01)
                most.append(len(inside))
                inside.remove(number)

    at_once(3, work)
    assert most == [1] * 9


@pytest.mark.usefixtures("frequent_refreshes")
def test_a_lock_object_can_be_used_again(etcd: Client) -> None:
    lock = etcd.lock("/locks/a", ttl=60)
    for _ in range(2):
        with lock:
            wait_for_refreshes(etcd, "/locks/a")
            assert lock.held


def test_a_cancelled_task_leaves_the_queue_at_once(etcdpy_url: str, caplog: pytest.LogCaptureFixture) -> None:
    async def work() -> None:
        async with AsyncClient(etcdpy_url) as etcd, etcd.lock("/locks/cancelled", ttl=30) as lock:
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.2), etcd.lock("/locks/cancelled", ttl=30):
                    pass
            assert [node.created_index for node in await etcd.ls("/locks/cancelled")] == [lock.token]

    asyncio.run(work())
    assert "LeaseLost" not in caplog.text


def test_an_error_inside_is_not_hidden_by_a_lost_lock(etcd: Client) -> None:
    def work() -> None:
        with etcd.lock("/locks/a", ttl=10):
            etcd.delete("/locks/a", recursive=True)
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        work()


@pytest.mark.parametrize("wait", [-1, 0, 0.02])
def test_waiting_for_a_shared_lock_object_has_an_end(
    make_client: Callable[..., Client], etcdpy_url: str, monkeypatch: pytest.MonkeyPatch, wait: float
) -> None:
    monkeypatch.setattr("etcdpy.client.recipes.lock.SHORTEST_REQUEST_SECONDS", 60)
    lock = make_client(etcdpy_url).lock("/locks/shared", ttl=60, wait=wait)
    with lock:
        begin = time.monotonic()
        with pytest.raises(TimeoutError, match=r"/locks/shared.* held by another (thread|task)"), lock:
            pass
        assert time.monotonic() - begin > wait / 2
        assert lock.held


def test_a_lock_object_is_free_again_after_a_failure(make_client: Callable[..., Client]) -> None:
    lock = make_client("http://127.0.0.1:1").lock("/locks/a", ttl=60, wait=float("inf"))
    for _ in range(2):
        with pytest.raises(Unavailable), lock:
            pass


@pytest.mark.plain
def test_ctrl_c_leaves_the_queue_at_once(etcdpy_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.client.recipes.lock.await_change", Mock(side_effect=KeyboardInterrupt))
    with Client(etcdpy_url) as etcd:
        lock = etcd.lock("/locks/interrupted", ttl=60, wait=30)
        with etcd.lock("/locks/interrupted", ttl=60) as holder:
            with pytest.raises(KeyboardInterrupt), lock:
                pass
            assert [node.created_index for node in etcd.ls("/locks/interrupted")] == [holder.token]
        with lock:
            assert lock.held


@pytest.mark.plain
def test_the_refreshing_thread_takes_no_signals_and_ends_with_the_block(
    etcdpy_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def keep(lease: Lease) -> Flow[None]:
        keepers.append((threading.current_thread(), signal.pthread_sigmask(signal.SIG_BLOCK, [])))
        return Keeping.keep(lease)

    keepers: list[tuple[threading.Thread, set[int]]] = []
    monkeypatch.setattr(Lease, "keep", keep)
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [])
    with Client(etcdpy_url) as etcd:
        with etcd.lease("/kept", "1", ttl=3000):
            [(thread, blocked)] = eventually(lambda: keepers, "thread")
            assert {signal.SIGINT, signal.SIGTERM} <= blocked
            assert signal.pthread_sigmask(signal.SIG_BLOCK, []) == mask
            assert thread.daemon, "the program can end inside the block"
        eventually(lambda: not thread.is_alive(), "end of the thread")


@pytest.mark.usefixtures("frequent_refreshes")
def test_the_refreshing_thread_ends_quietly_with_its_client(etcdpy_url: str) -> None:
    with Client(etcdpy_url) as etcd:
        etcd.lease("/abandoned", "1", ttl=60).__enter__()
        (thread,) = (one for one in threading.enumerate() if "/abandoned" in one.name)
    eventually(lambda: not thread.is_alive(), "end of the thread")


def test_the_refreshing_task_ends_with_the_block_and_quietly_with_its_client(
    etcdpy_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def work() -> None:
        async with AsyncClient(etcdpy_url) as etcd:
            async with etcd.lease("/kept", "1", ttl=3000):
                pass
            await until(lambda: len(asyncio.all_tasks()) == 1)
            monkeypatch.setattr("etcdpy.client.recipes.keeping.REFRESHES_PER_TTL", 3000)
            await etcd.lease("/abandoned", "1", ttl=60).__aenter__()
            (task,) = asyncio.all_tasks() - {asyncio.current_task()}
        await task

    asyncio.run(work())


def test_a_cancelled_task_does_not_wait_for_a_silent_member_and_frees_its_lock_object(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("etcdpy.client.aio.removals.REMOVING_SECONDS", 0)
    monkeypatch.setattr("etcdpy.client.candidates.REQUEST_SECONDS", 0.01)

    async def work(member: Listener) -> None:
        async with AsyncClient(member.url, timeout=1000) as etcd:
            lock = etcd.lock("/locks/a", ttl=1000)
            for count in (1, 2):
                task = asyncio.create_task(lock.__aenter__())
                await until(lambda count=count: len(member.bodies) == count)  # type: ignore[misc]
                task.cancel()
                await until(task.done)

    with Listener(WHOLE, SILENCE) as member:
        asyncio.run(work(member))
