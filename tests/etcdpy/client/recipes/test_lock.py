"""A lock has one holder at a time, also while answers are lost and clients are paused."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

from etcdpy.client import Client, LeaseLost
from etcdpy.client.blocking.connections import Connections
from etcdpy.client.flow import Exchange
from etcdpy.client.recipes.lock import Lock
from etcdpy.client.session import Session
from tests.etcdpy.client.dialogue import (
    END,
    GONE,
    Dialogue,
    Slow,
    Step,
    directory,
    file,
    found,
    stream,
)
from tests.etcdpy.client.relay import Relay
from tests.etcdpy.client.script import BROKEN, REFUSED, SILENT, Reply, Script, answer
from tests.etcdpy.client.threads import at_once
from tests.support.cluster import eventually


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
        (entry,) = etcd.ls("/locks/a")
        assert entry.created_index == lock.token
        assert (entry.value or "").startswith(f"{socket.gethostname()}/{os.getpid()} ")


def test_waiting_has_an_end_while_no_member_answers() -> None:
    replies: Iterator[Reply] = iter([answer({"action": "create", "node": {"key": "/locks/a/1"}}, 201)])
    flow = Lock(Session(["http://a:2379"], None, None, 5.0), "/locks/a", "name", ttl=10, wait=0.2).begin()
    with pytest.raises(TimeoutError, match="refused"):
        Script(lambda url: next(replies, REFUSED)).play(flow)


def test_a_silent_member_ends_a_short_wait_after_one_attempt() -> None:
    script = Script(lambda url: SILENT)
    with pytest.raises(TimeoutError):
        script.play(Lock(Session(["http://a:2379"], None, None, 5.0), "/locks/a", "name", ttl=10, wait=0.1).begin())
    assert sum(effect.request.writes for effect in script.effects) == 1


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


@pytest.mark.usefixtures("frequent_refreshes")
def test_a_holder_learns_that_its_lock_is_lost(etcd: Client) -> None:
    lock = etcd.lock("/locks/a", ttl=60)
    lock.__enter__()
    etcd.delete("/locks/a", recursive=True)
    eventually(lambda: not lock.held, "loss of the lock")
    with pytest.raises(LeaseLost):
        lock.__exit__(None, None, None)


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


@pytest.mark.long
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


class Contender(Dialogue):
    """A lock with a TTL of 6 s, in simulated time."""

    def __init__(self, wait: float | None = None) -> None:
        super().__init__()
        self.lock = Lock(self.session, "/l", "name", 6, wait)

    def line(self, *others: int, own: tuple[int, ...] = ()) -> Callable[[], Reply]:
        """A listing of these entries. The oldest ones were refreshed last."""

        def listing() -> Reply:
            entries = [file(f"/l/{n}", self.written[0] if n in own else "name other", n, 99 - n) for n in others + own]
            return found(directory("/l", directory("/l/inner"), *entries), index=100)

        return listing

    def begin(self, *steps: Step) -> None:
        self.steps += steps
        self.play(self.lock.begin())
        assert not self.steps

    def end(self, *steps: Step) -> list[str]:
        """Returns the removals."""
        self.steps += steps
        self.play(self.lock.end())
        assert not self.steps
        return [line for line in self.requests if line.startswith("DELETE")]


AFTER_THE_POST = f"DELETE /l/_?prevIndex={2**63 - 1}"
"""It deletes nothing, and returns when an earlier POST has taken effect."""


def entry(number: int) -> Reply:
    return found(file(f"/l/{number}", ""))


def test_a_waiting_client_watches_the_entry_before_its_own_and_refreshes_its_own() -> None:
    client = Contender()
    line, watches = client.line(1, 2, 4, own=(3,)), [stream(END), stream(None)]
    client.begin(entry(3), line, watches[0], line, watches[1], entry(3), client.line(4, own=(3,)))
    assert client.requests[0].endswith("&ttl=6")
    assert client.requests[2] == "GET /l/2?wait=true&waitIndex=101"
    assert client.requests[5] == "PUT /l/3 refresh=true&ttl=6&prevExist=true"
    assert (client.seconds, client.lock.token, client.lock.key) == (2, 3, "/l/3")
    assert not any(watch.is_open for watch in watches)
    assert client.end(entry(3)) == ["DELETE /l/3"]


def test_an_entry_that_arrives_after_its_repetition_is_removed_too() -> None:
    client = Contender()
    client.begin(BROKEN, GONE, entry(2), client.line(own=(2,)))
    removals = client.end(GONE, client.line(3, own=(2, 4, 5)), GONE, entry(5), entry(2))
    assert removals == [AFTER_THE_POST, *(f"DELETE /l/{n}" for n in (4, 5, 2))]


def test_of_two_own_entries_the_older_one_counts() -> None:
    client = Contender()
    line = client.line(2, own=(3, 1))
    client.begin(BROKEN, GONE, entry(3), line)
    assert client.lock.token == 1
    assert client.end(GONE, line, entry(3), entry(1)) == [AFTER_THE_POST, "DELETE /l/3", "DELETE /l/1"]


def test_the_ttl_of_an_entry_begins_when_it_is_sent() -> None:
    client = Contender()
    client.begin(Slow(entry(1), 4), client.line(own=(1,)))
    assert [client.at(seconds, lambda: client.lock.held) for seconds in (5.9, 6.1)] == [True, False]


def test_an_entry_that_may_have_expired_is_refreshed_before_the_lock_is_held() -> None:
    client = Contender()
    line = client.line(own=(1,))

    def slow() -> Slow:
        return Slow(line(), 3)

    client.begin(Slow(entry(1), 4), slow, Slow(SILENT, 60), slow, entry(1), line)
    assert client.seconds == 12, "a refresh waits for a third of the TTL"
    assert client.at(17.9, lambda: client.lock.held)


def test_a_waiting_client_asks_an_absent_cluster_again_after_a_pause() -> None:
    client = Contender(wait=1)
    client.begin(entry(1), REFUSED, REFUSED, client.line(own=(1,)))
    assert client.seconds == 0.4


def test_waiting_ends_in_time_even_if_the_entry_can_not_be_removed() -> None:
    client = Contender(wait=1)
    line = client.line(1, own=(2,))
    with pytest.raises(TimeoutError, match="held by 'name other'"):
        client.begin(entry(2), line, stream(None), line, REFUSED)
    assert client.seconds == 1


def test_waiting_has_an_end_while_no_entry_arrives() -> None:
    with pytest.raises(TimeoutError, match="accepted no entry"):
        Contender(wait=0).begin(BROKEN, GONE)


def test_a_short_wait_does_not_shorten_the_requests_for_a_free_lock() -> None:
    for wait in (0, 3, None):
        client = Contender(wait)
        client.begin(Slow(BROKEN, 60), client.line(own=(1,)))
        assert client.seconds == 5


@pytest.mark.parametrize(("before", "request_"), [([], "GET /l?quorum=true"), ([entry(1)], "DELETE /l/1")])
def test_an_interrupted_client_removes_its_entry_or_looks_for_it(before: list[Step], request_: str) -> None:
    client = Contender()
    with pytest.raises(KeyboardInterrupt):
        client.begin(*before, Mock(side_effect=KeyboardInterrupt))
    with pytest.raises(LeaseLost, match="/l"):
        client.end(*[GONE] * (2 - len(before)))
    assert client.requests[-1] == request_
