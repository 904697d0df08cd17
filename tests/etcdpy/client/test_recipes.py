"""The context managers of `blocking/recipes.py` and `aio/recipes.py` refresh their key, and can be shared."""

from __future__ import annotations

import asyncio
import time

import pytest

from etcdpy.client import AsyncClient, Client
from tests.etcdpy.client.threads import at_once, wait_for_refreshes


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


def test_a_cancelled_task_leaves_the_queue_at_once(etcdpy_url: str) -> None:
    async def work() -> None:
        async with AsyncClient(etcdpy_url) as etcd, etcd.lock("/locks/cancelled", ttl=30) as lock:
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.2), etcd.lock("/locks/cancelled", ttl=30):
                    pass
            assert [node.created_index for node in await etcd.ls("/locks/cancelled")] == [lock.token]

    asyncio.run(work())


def test_an_error_inside_is_not_hidden_by_a_lost_lock(etcd: Client) -> None:
    def work() -> None:
        with etcd.lock("/locks/a", ttl=10):
            etcd.delete("/locks/a", recursive=True)
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        work()
