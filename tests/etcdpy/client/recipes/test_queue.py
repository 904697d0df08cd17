"""Each value is taken once and in order, also while answers are lost."""

from __future__ import annotations

import threading
from collections.abc import Iterator

import pytest

from etcdpy.client import Client, Unavailable, UnknownOutcome
from etcdpy.client.recipes import queue
from etcdpy.client.session import Session
from tests.etcdpy.client.relay import Relay
from tests.etcdpy.client.script import BROKEN, REFUSED, Reply, Script, answer, node
from tests.etcdpy.client.threads import at_once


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


def test_a_taken_value_in_doubt_is_never_said_to_be_there() -> None:
    entries = answer({"action": "get", "node": {"key": "/jobs", "dir": True, "nodes": [node("/jobs/1", "mark a")]}})
    replies: Iterator[Reply] = iter([entries, BROKEN])
    flow = queue.Queue(Session(["http://a:2379"], None, None, 0.1), "/jobs").get(None)
    with pytest.raises(UnknownOutcome):
        Script(lambda url: next(replies, REFUSED)).play(flow)


@pytest.mark.parametrize("to_the_read", [REFUSED, answer({"errorCode": 110, "message": "denied"}, status=401)])
def test_a_put_value_in_doubt_is_never_said_to_have_no_effect(to_the_read: Reply) -> None:
    replies: Iterator[Reply] = iter([BROKEN])
    flow = queue.Queue(Session(["http://a:2379"], None, None, 5.0), "/jobs").put("job")
    with pytest.raises(UnknownOutcome):
        Script(lambda url: next(replies, to_the_read)).play(flow)


def test_a_value_that_surely_was_not_taken_is_still_the_next_one() -> None:
    nodes = [node("/jobs/1", "mark a"), node("/jobs/2", "mark b")]
    entries = answer({"action": "get", "node": {"key": "/jobs", "dir": True, "nodes": nodes}})
    replies: Iterator[Reply] = iter([entries])
    jobs = queue.Queue(Session(["http://a:2379"], None, None, 5.0), "/jobs")
    with pytest.raises(Unavailable):
        Script(lambda url: next(replies, REFUSED)).play(jobs.get(None))
    assert Script(lambda url: entries).play(jobs.get(None)) == "a"
