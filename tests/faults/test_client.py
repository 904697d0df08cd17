"""The client's promises while members are killed and paused: watches, locks and leases."""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import pairwise
from typing import Any

import pytest

from etcdpy.client import Client, EtcdError, Event, LeaseLost, Resync, Unavailable
from etcdpy.client.blocking.recipes import Held
from etcdpy.testing import Cluster

FAULTS = 7
WRITES = 100
LOCKS = 20


@contextmanager
def trouble(cluster: Cluster, is_enough: Callable[[], bool]) -> Iterator[Callable[[], bool]]:
    """Kills or pauses one member after the other, until the clients have done enough. Yields whether that goes on."""

    def nemesis() -> None:
        chance = random.Random(1)
        for count in range(3 * FAULTS):
            if count >= FAULTS and is_enough():
                return
            member = chance.choice([cluster.leader, *cluster.members])
            if chance.random() < 0.5:
                member.kill()
                time.sleep(chance.uniform(0.1, 1.0))
                member.start()
            else:
                member.pause()
                time.sleep(chance.uniform(0.5, 3.0))
                member.resume()
            member.wait_until_healthy()
            time.sleep(chance.uniform(0.5, 2.0))
        raise AssertionError("the clients make no progress")

    with ThreadPoolExecutor(1) as thread:
        faults = thread.submit(nemesis)
        yield lambda: not faults.done()
        faults.result()


@pytest.mark.timeout(240)
def test_watches_locks_and_leases_keep_their_promises() -> None:
    failures: list[BaseException] = []

    def guarded(work: Callable[[], None]) -> threading.Thread:
        def run() -> None:
            try:
                work()
            except BaseException as failure:
                failures.append(failure)

        thread = threading.Thread(target=run)
        thread.start()
        return thread

    with Cluster(members=3) as cluster, cluster.client(timeout=3) as etcd:
        etcd.set("/numbers/last", "-1")
        watches = [etcd.watch("/numbers", recursive=True) for _ in range(3)]
        seen: list[list[Event]] = [[] for _ in watches]
        readers = [guarded(lambda pair=pair: read(*pair)) for pair in zip(watches, seen, strict=True)]  # type: ignore[misc]
        holders: list[tuple[int, float, float]] = []
        acknowledged: list[int] = []

        def is_enough() -> bool:
            return bool(failures) or (len(acknowledged) > WRITES and len(holders) > LOCKS)

        with trouble(cluster, is_enough) as goes_on:
            workers = [
                guarded(lambda: write(etcd, goes_on, acknowledged)),
                *(guarded(lambda: hold_locks(cluster, goes_on, holders)) for _ in range(3)),
                guarded(lambda: keep_lease(cluster, goes_on)),
            ]
            for worker in workers:
                worker.join()
        write_last(etcd)
        for reader in readers:
            reader.join(30)
            assert not reader.is_alive()
    assert not failures, failures
    check_events(seen, acknowledged)
    check_holders(holders)


def write(etcd: Client, goes_on: Callable[[], bool], acknowledged: list[int]) -> None:
    number = 0
    while goes_on():
        try:
            etcd.set(f"/numbers/{number % 10}", str(number))
            acknowledged.append(number)
        except EtcdError:
            pass  # the watches may see it or not
        number += 1


def write_last(etcd: Client) -> None:
    while True:
        try:
            etcd.set("/numbers/last", "end")
            return
        except Unavailable:
            time.sleep(0.1)


def read(watch: Iterator[Event | Resync], seen: list[Event]) -> None:
    for event in watch:
        assert isinstance(event, Event), event
        seen.append(event)
        if event.node.value == "end":
            return


def check_events(seen: list[list[Event]], acknowledged: list[int]) -> None:
    """Each watch has every acknowledged write, once, in the order of the indexes; and all have the same."""
    for events in seen:
        indexes = [event.index for event in events]
        assert indexes == sorted(set(indexes))
        values = {event.node.value for event in events}
        assert not [number for number in acknowledged if str(number) not in values]
    assert seen[0] == seen[1] == seen[2]


def hold_locks(cluster: Cluster, goes_on: Callable[[], bool], holders: list[tuple[int, float, float]]) -> None:
    with cluster.client(timeout=3) as etcd:
        while goes_on():
            try:
                with etcd.lock("/locks/one", ttl=3, wait=5) as lock:
                    began = ended = time.monotonic()
                    while lock.held and time.monotonic() < began + 0.2:
                        ended = time.monotonic()
                        time.sleep(0.01)
                    holders.append((lock.token, began, ended))
            except (EtcdError, TimeoutError):
                pass


def check_holders(holders: list[tuple[int, float, float]]) -> None:
    """No two at the same time, and the token grows from one to the next."""
    in_time = sorted(holders, key=lambda holder: holder[1])
    for (token, _, ended), (next_token, began, _) in pairwise(in_time):
        assert ended <= began
        assert token < next_token


def keep_lease(cluster: Cluster, goes_on: Callable[[], bool]) -> None:
    """While `held` is true, everybody finds the key."""
    with cluster.client(timeout=3) as etcd, cluster.client(timeout=1) as other:
        while goes_on():
            try:
                with etcd.lease("/instance", "here", ttl=3) as lease:
                    while goes_on() and lease.held:
                        check_lease(lease, other)
                        time.sleep(0.05)
            except (LeaseLost, Unavailable):
                pass


def check_lease(lease: Held[Any], other: Client) -> None:
    try:
        found: str | None = other.get("/instance", quorum=True).value
    except Unavailable:
        return
    except EtcdError:
        found = None
    if lease.held:
        assert found == "here"
