"""Each addition counts once, also while answers are lost."""

from __future__ import annotations

from contextlib import nullcontext

import pytest

from etcdpy.client import Client, Unavailable, UnknownOutcome
from etcdpy.client.recipes import counter
from etcdpy.client.session import Session
from tests.etcdpy.client.dialogue import (
    CHANGED,
    EXISTS,
    GONE,
    Dialogue,
    file,
    found,
)
from tests.etcdpy.client.relay import Relay
from tests.etcdpy.client.script import BROKEN, REFUSED, Reply
from tests.etcdpy.client.threads import at_once


@pytest.mark.long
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


def test_an_invalid_counter_is_named_in_the_error(etcd: Client) -> None:
    etcd.set("/text", "hello")
    with pytest.raises(ValueError, match="hello"):
        etcd.counter("/text").add()
    assert etcd.get("/text").value == "hello"
    with pytest.raises(ValueError, match="not a counter"):
        etcd.counter("/").add()


@pytest.mark.parametrize("n", [True, 1.5])
def test_only_whole_numbers_are_added(n: int) -> None:
    with pytest.raises(TypeError, match="expected a whole number"):
        next(counter.Counter(Session(["http://a:2379"], None, None, 5.0), "/sum").add(n))


def holds(*words: str) -> Reply:
    return found(file("/sum", " ".join(words)))


def add_one(member: Dialogue) -> object:
    return member.play(counter.Counter(member.session, "/sum").add(1))


@pytest.mark.parametrize("earlier", [[], ["older=0", "old=1"]])
@pytest.mark.parametrize(("others", "is_known"), [(counter.MARKS - 1, True), (counter.MARKS, False)])
def test_an_addition_in_doubt_is_repeated_only_if_it_surely_had_no_effect(
    earlier: list[str], others: int, is_known: bool
) -> None:
    after = holds("7", *[*earlier, *(f"other{n}=1" for n in range(others))][-counter.MARKS :])
    with nullcontext() if is_known else pytest.raises(UnknownOutcome, match="too many others"):
        assert add_one(Dialogue(holds("1", *earlier), BROKEN, after, after)) == 8


@pytest.mark.parametrize("reads", [0, 1])
def test_without_a_member_an_addition_had_no_effect_unless_an_answer_was_lost(reads: int) -> None:
    away = [holds("1")] * reads + [REFUSED]
    with pytest.raises(Unavailable):
        add_one(Dialogue(*away))
    with pytest.raises(UnknownOutcome, match="refused"):
        add_one(Dialogue(holds("1"), BROKEN, *away))


def test_after_a_lost_answer_the_result_is_the_sum_after_the_own_addition() -> None:
    member: Dialogue = Dialogue(holds("1"), BROKEN, lambda: holds("9", member.written[0].split()[1], "later=9"))
    assert add_one(member) == 2


def test_an_addition_begins_again_if_another_client_was_faster() -> None:
    member = Dialogue(GONE, EXISTS, holds("1"), GONE, holds("2"), CHANGED, holds("3"), holds("4"))
    assert add_one(member) == 4
    assert [line.rpartition("&")[2] for line in member.requests[1::2]] == ["prevExist=false", *["prevIndex=5"] * 3]


def test_the_key_keeps_the_newest_marks() -> None:
    marks = [f"mark{n}={n}" for n in range(counter.MARKS)]
    member = Dialogue(holds("70", *marks), holds("71"))
    add_one(member)
    total, *kept, own = member.written[0].split()
    assert (total, kept, own[-3:]) == ("71", marks[1:], "=71")
