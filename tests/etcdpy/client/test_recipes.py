"""Locks, elections, leases, counters and queues keep their promises while answers are lost and clients are paused."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from etcdpy.client import AsyncClient, Client, KeyNotFound, LeaseLost, UnknownOutcome
from etcdpy.client.blocking.connections import Connections
from etcdpy.client.flow import Exchange
from etcdpy.client.recipes import counter, queue
from etcdpy.client.recipes.lock import Lock
from etcdpy.client.session import Session
from tests.etcdpy.client.relay import Relay
from tests.etcdpy.client.script import BROKEN, REFUSED, SILENT, Reply, Script, answer
from tests.support.cluster import eventually


def at_once(count: int, work: Callable[[int], None]) -> None:
    threads = [threading.Thread(target=work, args=(number,)) for number in range(count)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def test_one_holder_at_a_time_and_tokens_grow(etcd: Client) -> None:
    inside = 0
    tokens: list[int] = []

    def work(_: int) -> None:
        nonlocal inside
        for _ in range(5):
            with etcd.lock("/locks/a", ttl=10) as lock:
                inside += 1
                assert inside == 1
                assert lock.held
                tokens.append(lock.token)
                time.sleep(0)
                inside -= 1

    at_once(6, work)
    assert len(tokens) == 30
    assert tokens == sorted(set(tokens))
    assert etcd.ls("/locks/a") == []


def test_waiting_has_an_end(etcd: Client) -> None:
    with etcd.lock("/locks/a", ttl=10) as lock:
        for wait in (0, 0.3):
            with pytest.raises(TimeoutError, match="/locks/a"), etcd.lock("/locks/a", ttl=10, wait=wait):
                pass
        assert [node.created_index for node in etcd.ls("/locks/a")] == [lock.token]


def wait_for_refreshes(etcd: Client, directory: str) -> None:
    """Waits until the TTL of the key below the directory was refreshed twice."""
    for _ in range(2):
        first = etcd.ls(directory)[0].expiration
        assert first is not None
        eventually(lambda first=first: (etcd.ls(directory)[0].expiration or first) > first, "refresh")  # type: ignore[misc]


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


def test_waiting_has_an_end_while_no_member_answers() -> None:
    replies: Iterator[Reply] = iter([answer({"action": "create", "node": {"key": "/locks/a/1"}}, 201)])
    flow = Lock(Session(["http://a:2379"], None, None, 5.0), "/locks/a", "name", ttl=10, wait=0.2).begin()
    with pytest.raises(TimeoutError, match="refused"):
        Script(lambda url: next(replies, REFUSED)).play(flow)


def test_a_silent_member_does_not_make_waiting_longer() -> None:
    script = Script(lambda url: SILENT)
    with pytest.raises(TimeoutError):
        script.play(Lock(Session(["http://a:2379"], None, None, 5.0), "/locks/a", "name", ttl=10, wait=0.1).begin())
    assert max(effect.seconds for effect in script.effects) <= 1.0


def test_a_lock_that_was_deleted_is_lost_at_once(etcd: Client) -> None:
    with pytest.raises(LeaseLost), etcd.lock("/locks/a", ttl=30):
        etcd.delete("/locks/a", recursive=True)
    with pytest.raises(LeaseLost), etcd.lease("/lease", "1", ttl=30):
        etcd.set("/lease", "2")


def test_an_interrupted_entry_leaves_nothing(etcd: Client) -> None:
    """As after Ctrl-C, or a cancelled task, before the answer has arrived."""
    lock = Lock(Session([etcd.members()[0].client_urls[0]], None, None, 5.0), "/locks/a", "name", 30, None)
    connections = Connections("", None)
    flow = lock.begin()
    effect = next(flow)
    while not (isinstance(effect, Exchange) and effect.request.writes):
        effect = flow.send(connections._perform(effect, None))
    connections._perform(effect, None)
    flow.close()
    with pytest.raises(LeaseLost):
        connections.run(lock.end())
    assert etcd.ls("/locks/a") == []
    connections.close()


def test_a_cancelled_task_leaves_the_queue_at_once(etcdpy_url: str) -> None:
    async def work() -> None:
        async with AsyncClient(etcdpy_url) as etcd, etcd.lock("/locks/cancelled", ttl=30) as lock:
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.2), etcd.lock("/locks/cancelled", ttl=30):
                    pass
            assert [node.created_index for node in await etcd.ls("/locks/cancelled")] == [lock.token]

    asyncio.run(work())


@pytest.mark.usefixtures("frequent_refreshes")
def test_a_holder_learns_that_its_lock_is_lost(etcd: Client) -> None:
    lock = etcd.lock("/locks/a", ttl=60)
    lock.__enter__()
    etcd.delete("/locks/a", recursive=True)
    eventually(lambda: not lock.held, "loss of the lock")
    with pytest.raises(LeaseLost):
        lock.__exit__(None, None, None)


def test_an_error_inside_is_not_hidden_by_a_lost_lock(etcd: Client) -> None:
    def work() -> None:
        with etcd.lock("/locks/a", ttl=10):
            etcd.delete("/locks/a", recursive=True)
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        work()


def test_a_lock_after_a_lost_answer(etcd: Client, unreliable: Client, relay: Relay) -> None:
    relay.lose_next_answer()
    with unreliable.lock("/locks/a", ttl=10) as lock:
        assert [node.created_index for node in etcd.ls("/locks/a")] == [lock.token]
    assert etcd.ls("/locks/a") == []


HOLDER = """
import sys, time
from etcdpy.client import Client
with Client(sys.argv[1]) as etcd:
    try:
        with etcd.lock("/locks/a", ttl=1) as lock:
            print("holds", flush=True)
            sys.stdin.readline()
            print(lock.held, flush=True)
    except Exception as error:
        print(type(error).__name__, flush=True)
"""


def test_while_the_holder_is_paused_the_lock_goes_on_and_the_holder_sees_it(etcd: Client, url: str) -> None:
    command = [sys.executable, "-c", HOLDER, url]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
        assert holder.stdout is not None
        assert holder.stdin is not None
        assert holder.stdout.readline() == "holds\n"
        holder.send_signal(signal.SIGSTOP)
        with etcd.lock("/locks/a", ttl=10, wait=20) as lock:
            holder.stdin.write("\n")
            holder.stdin.flush()
            holder.send_signal(signal.SIGCONT)
            assert holder.stdout.read() == "False\nLeaseLost\n"
            assert lock.held


def test_an_election_shows_its_winner(etcd: Client) -> None:
    with etcd.election("/leader", "node 1", ttl=10) as leader:
        assert leader.held
        (entry,) = etcd.ls("/leader")
        assert (entry.value or "").startswith("node 1 ")
        with pytest.raises(TimeoutError, match="node 1"), etcd.election("/leader", "node 2", ttl=10, wait=0):
            pass


@pytest.mark.usefixtures("frequent_refreshes")
def test_a_lease_has_exactly_its_value_and_wakes_no_watcher(etcd: Client) -> None:
    watch = etcd.watch("/instances", recursive=True)
    with etcd.lease("/instances/a", "10.0.0.1:80", ttl=60) as lease:
        wait_for_refreshes(etcd, "/instances")
        assert lease.held
        assert etcd.get("/instances/a").value == "10.0.0.1:80"
    with pytest.raises(KeyNotFound):
        etcd.get("/instances/a")
    events = iter(watch)
    assert [next(events).action, next(events).action] == ["set", "compareAndDelete"]  # type: ignore[union-attr]


@pytest.mark.usefixtures("frequent_refreshes")
def test_a_lease_that_somebody_else_has_taken_stays_theirs(etcd: Client) -> None:
    lease = etcd.lease("/instance", "mine", ttl=60)
    lease.__enter__()
    etcd.set("/instance", "theirs")
    eventually(lambda: not lease.held, "loss of the lease")
    with pytest.raises(LeaseLost):
        lease.__exit__(None, None, None)
    assert etcd.get("/instance").value == "theirs"


@pytest.mark.usefixtures("frequent_refreshes")
def test_a_lease_survives_a_lost_answer(etcd: Client, unreliable: Client, relay: Relay) -> None:
    with unreliable.lease("/instances/a", "1", ttl=60) as lease:
        relay.lose_next_answer()
        wait_for_refreshes(etcd, "/instances")
        wait_for_refreshes(etcd, "/instances")
        assert lease.held


def test_every_addition_counts_once(etcd: Client) -> None:
    def add_ten(_: int) -> None:
        for _ in range(10):
            etcd.counter("/sum").add()

    at_once(5, add_ten)
    assert etcd.counter("/sum").add(-7) == 43
    assert etcd.counter("/sum").value() == 43


def test_an_addition_after_a_lost_answer(etcd: Client, unreliable: Client, relay: Relay) -> None:
    counter = unreliable.counter("/sum")
    counter.add()
    for expected in (2, 3, 4):
        counter.value()
        relay.lose_next_answer()
        assert counter.add() == expected
    assert etcd.counter("/sum").value() == 4


def node(key: str, value: str) -> dict[str, object]:
    return {"key": key, "value": value, "modifiedIndex": 5, "createdIndex": 5}


def test_an_addition_in_doubt_is_never_said_to_have_no_effect() -> None:
    present = answer({"action": "get", "node": node("/sum", "1")})
    replies: Iterator[Reply] = iter([present, BROKEN, present])
    flow = counter.Counter(Session(["http://a:2379"], None, None, 0.1), "/sum").add(1)
    with pytest.raises(UnknownOutcome):
        Script(lambda url: next(replies, REFUSED)).play(flow)


def test_a_taken_value_in_doubt_is_never_said_to_be_there() -> None:
    entries = answer({"action": "get", "node": {"key": "/jobs", "dir": True, "nodes": [node("/jobs/1", "mark a")]}})
    replies: Iterator[Reply] = iter([entries, BROKEN])
    flow = queue.Queue(Session(["http://a:2379"], None, None, 0.1), "/jobs").get(None)
    with pytest.raises(UnknownOutcome):
        Script(lambda url: next(replies, REFUSED)).play(flow)


def test_an_invalid_counter_is_named_in_the_error(etcd: Client) -> None:
    etcd.set("/text", "hello")
    with pytest.raises(ValueError, match="hello"):
        etcd.counter("/text").add()
    assert etcd.get("/text").value == "hello"


def test_a_queue_gives_each_value_once_and_in_order(etcd: Client) -> None:
    queue = etcd.queue("/jobs")
    for number in range(20):
        queue.put(f"job {number}")
    assert [queue.get() for _ in range(5)] == [f"job {number}" for number in range(5)]
    taken: list[str] = []
    at_once(5, lambda _: taken.extend(etcd.queue("/jobs").get() for _ in range(3)))
    assert sorted(taken) == sorted(f"job {number}" for number in range(5, 20))
    with pytest.raises(TimeoutError, match="/jobs"):
        queue.get(wait=0.1)


def test_a_queue_wakes_waiting_readers(etcd: Client) -> None:
    threading.Timer(0.2, lambda: etcd.queue("/jobs").put("late")).start()
    assert etcd.queue("/jobs").get(wait=10) == "late"


def test_a_queue_after_lost_answers(etcd: Client, unreliable: Client, relay: Relay) -> None:
    queue = unreliable.queue("/jobs")
    relay.lose_next_answer()
    queue.put("once")
    queue.put("twice")
    assert queue.get() == "once"
    relay.lose_next_answer()
    assert queue.get() == "twice"
    with pytest.raises(TimeoutError):
        queue.get(wait=0)


def test_a_plain_write_after_a_lost_answer_says_so(etcd: Client, unreliable: Client, relay: Relay) -> None:
    relay.lose_next_answer()
    with pytest.raises(UnknownOutcome):
        unreliable.create("/a", "1")
    assert etcd.get("/a").value == "1"


@pytest.mark.usefixtures("frequent_refreshes")
def test_a_waiting_client_without_its_entry_queues_again_and_holds_the_lock(etcd: Client) -> None:
    def hold() -> bool:
        with etcd.lock("/locks/again", ttl=60) as lock:
            return lock.held

    with ThreadPoolExecutor() as pool:
        with etcd.lock("/locks/again", ttl=60):
            waiting = pool.submit(hold)
            eventually(lambda: len(etcd.ls("/locks/again")) == 2, "second entry")
            removed = max(etcd.ls("/locks/again"), key=lambda node: node.created_index)
            etcd.delete(removed.key)
            eventually(lambda: len(etcd.ls("/locks/again")) == 2, "new second entry")
        assert waiting.result(20)
