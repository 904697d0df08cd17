"""Quorum reads: one round for all waiting reads, answers only from a new enough state, lost rounds are repeated."""

from __future__ import annotations

import pytest

from cluster.errors import Cancelled
from cluster.reads import Reads
from raft.messages import ReadState


def asked(reads: Reads, count: int, now: float = 0.0) -> list[Exception | None]:
    answers: list[Exception | None] = []
    for _ in range(count):
        reads.ask(answers.append, now)
    return answers


def test_one_round_answers_all_waiting_reads() -> None:
    reads = Reads()
    answers = asked(reads, 3)
    context = reads.begin_round(now=0.0)
    assert len(reads) == 0
    reads.confirm([ReadState(5, context)])
    reads.answer(applied_index=5)
    assert answers == [None, None, None]


def test_a_read_waits_until_its_index_is_applied() -> None:
    reads = Reads()
    answers = asked(reads, 1)
    reads.confirm([ReadState(5, reads.begin_round(now=0.0))])
    reads.answer(applied_index=4)
    assert answers == []
    reads.answer(applied_index=6)
    assert answers == [None]


def test_a_read_during_a_round_waits_for_the_next_one() -> None:
    reads = Reads()
    context = reads.begin_round(now=0.0)
    answers = asked(reads, 1)
    reads.confirm([ReadState(5, context)])
    reads.answer(applied_index=9)
    assert answers == []


def test_a_dropped_round_is_repeated_after_a_pause() -> None:
    """Without a pause it could be dropped again and again, and nothing else would run."""
    reads = Reads()
    answers = asked(reads, 1)
    reads.confirm([ReadState(0, reads.begin_round(now=0.0))])
    assert len(reads) == 0
    reads.ask_again(sent_before=-1.0)
    assert len(reads) == 1
    reads.confirm([ReadState(1, reads.begin_round(now=1.0))])
    reads.answer(applied_index=1)
    assert answers == [None]


@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
def test_the_first_confirmation_of_a_slow_round_or_of_its_repetition_answers_the_read(order: tuple[int, int]) -> None:
    reads = Reads()
    answers = asked(reads, 1)
    contexts = [reads.begin_round(now=0.0)]
    reads.ask_again(sent_before=1.0)
    contexts.append(reads.begin_round(now=1.0))
    for number in order:
        reads.confirm([ReadState(3, contexts[number])])
        reads.answer(applied_index=9)
        assert answers == [None]


def test_all_waiting_reads_can_time_out() -> None:
    reads = Reads()
    asked(reads, 1, now=0.0)
    reads.confirm([ReadState(9, reads.begin_round(now=0.0))])
    asked(reads, 1, now=0.0)
    reads.begin_round(now=0.0)
    asked(reads, 1, now=0.0)
    reads.confirm([ReadState(0, reads.begin_round(now=0.0))])
    asked(reads, 1, now=0.0)
    young = asked(reads, 1, now=5.0)
    assert len(reads.take_expired(begun_before=1.0)) == 4
    reads.confirm([ReadState(1, reads.begin_round(now=5.0))])
    reads.answer(applied_index=1)
    assert young == [None]


def test_a_repeated_read_is_answered_once_and_then_forgotten() -> None:
    reads = Reads()
    answers = asked(reads, 1)
    for index in (0, 1, 1):
        reads.confirm([ReadState(index, reads.begin_round(now=0.0))])
        reads.answer(applied_index=1)
        reads.ask_again(sent_before=1.0)
    assert answers == [None]
    assert reads.take_expired(begun_before=1.0) == []


def test_a_round_is_repeated_after_each_timeout_while_a_read_waits() -> None:
    reads = Reads()
    asked(reads, 1)
    for now in (5.0, 6.0):
        reads.begin_round(now)
        for sent_before, is_due in ((now, False), (now + 0.1, True)):
            reads.ask_again(sent_before)
            assert reads.is_round_due == is_due
    reads.take_expired(begun_before=1.0)
    reads.ask_again(sent_before=99.0)
    assert not reads.is_round_due


def test_a_new_leader_is_asked_once_for_each_open_or_dropped_read() -> None:
    reads = Reads()
    asked(reads, 1)
    reads.confirm([ReadState(0, reads.begin_round(now=0.0))])
    asked(reads, 1)
    reads.begin_round(now=0.0)
    for _ in range(2):
        reads.ask_new_leader()
        assert len(reads) == 2


def test_a_read_that_has_timed_out_gets_no_second_answer() -> None:
    reads = Reads()
    answers = asked(reads, 1)
    context = reads.begin_round(now=0.0)
    reads.take_expired(begun_before=1.0)
    reads.confirm([ReadState(1, context)])
    reads.answer(applied_index=1)
    assert answers == []


def test_a_cancelled_read_ends_once_and_is_gone_after_the_next_tick() -> None:
    reads, answers = Reads(), []
    reading = reads.ask(answers.append, 5.0)
    reading.cancel()
    for expired in reads.take_expired(begun_before=0.0):
        expired.done(TimeoutError())
    assert ([type(answer) for answer in answers], len(reads)) == ([Cancelled], 0)


def test_only_rounds_that_are_slow_or_fail_are_counted() -> None:
    reads = Reads()
    asked(reads, 3)
    reads.confirm([ReadState(index=5, context=reads.begin_round(0.0))])
    reads.answer(5)
    reads.ask(lambda failure: None, 0.0).cancel()
    reads.take_expired(0.0)
    assert (reads.slow_rounds, reads.failed_rounds) == (0, 0)
    asked(reads, 3)
    reads.confirm([ReadState(index=0, context=reads.begin_round(0.0))])
    reads.ask_again(sent_before=0.0)
    reads.begin_round(1.0)
    assert (reads.slow_rounds, reads.failed_rounds) == (0, 1)
    reads.ask_again(sent_before=2.0)
    reads.begin_round(2.0)
    assert (reads.slow_rounds, reads.failed_rounds) == (1, 1)
    reads.ask_new_leader()
    reads.take_expired(3.0)
    assert (reads.slow_rounds, reads.failed_rounds) == (2, 3)
