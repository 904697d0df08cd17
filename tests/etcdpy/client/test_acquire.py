"""The locks of both APIs have the methods of `threading.Lock` and `asyncio.Lock`."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest

from etcdpy import client as v2
from etcdpy.client import v3
from etcdpy.testing.cluster import eventually


@pytest.fixture(params=[v2, v3], ids=["v2", "v3"])
def api(request):
    return request.param


@pytest.fixture
def etcd(api, etcdpy_url):
    with api.Client(etcdpy_url, timeout=60) as client:
        yield client


def keys(etcd):
    return [one.key for one in (etcd.ls("/l") if isinstance(etcd, v2.Client) else etcd.get_prefix("/l/"))]


def test_a_blocking_lock(etcd):
    first, second = etcd.lock("/l", ttl=600), etcd.lock("/l", ttl=600)
    assert (first.acquire(), first.locked(), first.held) == (True, True, True)
    for lock in (first, second):
        assert (lock.acquire(False), lock.acquire(timeout=0.02)) == (False, False)
    with pytest.raises(TimeoutError):
        etcd.lock("/l", ttl=600, wait=0).acquire()
    assert (len(keys(etcd)), first.held) == (1, True)
    with ThreadPoolExecutor(1) as thread:
        waiting = thread.submit(second.acquire)
        eventually(lambda: len(keys(etcd)) == 2, "waiter")
        with pytest.raises(RuntimeError, match="not acquired"):
            second.release()
        first.release()
        assert waiting.result() is True
    second.release()
    assert (keys(etcd), second.locked(), second.held) == ([], False, False)


def test_the_release_of_a_lost_lock_says_so_and_leaves_it_usable(etcd):
    lock = etcd.lock("/l", ttl=600)
    lock.acquire()
    etcd.delete(*keys(etcd))
    with pytest.raises(v2.LeaseLost):
        lock.release()
    assert lock.acquire(blocking=False)


@pytest.mark.parametrize("arguments", [(False, 1), (True, -2), (True, float("nan")), (True, "1"), (10,)])
def test_bad_arguments_are_named(etcd, arguments):
    with pytest.raises((ValueError, TypeError), match=f"^(timeout|blocking) {arguments[-1]!r}"):
        etcd.lock("/l", ttl=600).acquire(*arguments)


def test_a_lock_for_asyncio(api, etcd, etcdpy_url):
    async def main():
        async with api.AsyncClient(etcdpy_url, timeout=60) as client:
            first, second = client.lock("/l", ttl=600), client.lock("/l", ttl=600)
            assert await first.acquire() is True
            for lock in (first, second):
                assert await lock.acquire(timeout=0.01) is False
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(lock.acquire(), 0.02)
            first.release()
            assert (first.locked(), first.held) == (False, False)
            with pytest.raises(RuntimeError, match="not acquired"):
                first.release()
            assert await first.acquire(blocking=False)
            await first.release()
            assert keys(etcd) == []
            await second.acquire()
            etcd.delete(*keys(etcd))
            with pytest.raises(v2.LeaseLost):
                await second.release()

    asyncio.run(main())


def test_a_task_that_the_end_of_the_program_cancels_may_release(api, etcd, etcdpy_url):
    async def work(lock):
        try:
            await asyncio.Event().wait()
        finally:
            lock.release()

    async def main():
        lock = api.AsyncClient(etcdpy_url, timeout=60).lock("/l", ttl=600)
        await lock.acquire()
        return asyncio.create_task(work(lock))

    assert asyncio.run(main()).cancelled()
    assert keys(etcd) == []


@pytest.mark.parametrize("awaits", [False, True])
def test_a_release_may_be_the_last_step_of_a_cancelled_program(api, etcd, etcdpy_url, awaits):
    async def main():
        lock = api.AsyncClient(etcdpy_url, timeout=60).lock("/l", ttl=600)
        await lock.acquire()
        with anyio.move_on_after(0):
            removal = lock.release()
            if awaits:
                await removal

    asyncio.run(main())
    assert keys(etcd) == []
