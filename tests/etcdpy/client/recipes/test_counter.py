"""Each addition counts once, also while answers are lost."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import nullcontext

import pytest

from etcdpy.client import Client, UnknownOutcome
from etcdpy.client.recipes import counter
from etcdpy.client.session import Session
from tests.etcdpy.client.relay import Relay
from tests.etcdpy.client.script import BROKEN, REFUSED, Reply, Script, answer, node
from tests.etcdpy.client.threads import at_once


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


def test_an_addition_in_doubt_is_never_said_to_have_no_effect() -> None:
    present = answer({"action": "get", "node": node("/sum", "1")})
    replies: Iterator[Reply] = iter([present, BROKEN, present])
    flow = counter.Counter(Session(["http://a:2379"], None, None, 0.1), "/sum").add(1)
    with pytest.raises(UnknownOutcome):
        Script(lambda url: next(replies, REFUSED)).play(flow)


def test_an_invalid_counter_is_named_in_the_error(etcd: Client) -> None:
    etcd.set("/text", "hello")
    with pytest.raises(ValueError, match="hello"):
        etcd.counter("/text").add()
    assert etcd.get("/text").value == "hello"


@pytest.mark.parametrize("n", [True, 1.5])
def test_only_whole_numbers_are_added(n: int) -> None:
    with pytest.raises(TypeError, match="expected a whole number"):
        next(counter.Counter(Session(["http://a:2379"], None, None, 5.0), "/sum").add(n))


@pytest.mark.parametrize(("others", "is_known"), [(counter.MARKS - 1, True), (counter.MARKS, False)])
def test_an_addition_in_doubt_is_repeated_only_if_it_surely_had_no_effect(others: int, is_known: bool) -> None:
    marks = ["old=1", *(f"other{n}=1" for n in range(others))][-counter.MARKS :]
    before, after = (
        answer({"action": "get", "node": node("/sum", text)}) for text in ("1 old=1", "7 " + " ".join(marks))
    )
    replies: Iterator[Reply] = iter([before, BROKEN, after, after])
    flow = counter.Counter(Session(["http://a:2379"], None, None, 5.0), "/sum").add(1)
    with nullcontext() if is_known else pytest.raises(UnknownOutcome, match="too many others"):
        assert Script(lambda url: next(replies)).play(flow) == 8
