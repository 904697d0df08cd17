"""Linearizable reads, after random confirmations."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from raft.read_only import ForwardedReads, ReadRequest, ReadRounds


@given(
    st.lists(st.tuples(st.sampled_from(["ask", "begin", "confirm"]), st.integers(1, 3), st.integers(0, 9)), max_size=40)
)
def test_a_read_is_answered_when_a_majority_has_confirmed_its_round_or_a_later_one(
    todo: list[tuple[str, int, int]],
) -> None:
    rounds = ReadRounds()
    round_of: dict[bytes, int] = {}
    confirmed = {2: 0, 3: 0}
    asked: list[bytes] = []
    answered: list[bytes] = []
    for position, (what, member, number) in enumerate(todo):
        if what == "ask":
            asked.append(b"%d" % position)
            rounds.waiting.append(ReadRequest(1, asked[-1]))
        elif what == "begin" and rounds.waiting:
            rounds.begin(position)
            round_of |= {context: rounds.number for context in asked if context not in round_of}
        elif what == "confirm" and member != 1:
            rounds.confirm(member, number)
            if number <= rounds.number:
                confirmed[member] = max(confirmed[member], number)
        for round_ in rounds.take_confirmed((1, 2, 3), 1):
            answered += [request.context for request in round_.requests]
        expected = [context for context in asked if 0 < round_of.get(context, 0) <= max(confirmed.values())]
        assert answered == expected
        assert len(rounds) == len(asked) - len(answered)


@given(st.integers(0, (1 << 64) - 1), st.integers(1, 5))
def test_forwarded_reads_are_answered_or_dropped_exactly_once(first: int, timeout: int) -> None:
    reads = ForwardedReads(first)
    reads.waiting = [b"a", b"b"]
    number = reads.begin()
    reads.waiting = [b"c"]
    assert number != reads.begin()
    assert list(reads.take(number)) == [b"a", b"b"]
    assert list(reads.take(number)) == []
    overdue = [context for _ in range(2 * timeout) for context in reads.tick(timeout)]
    assert overdue == [b"c"]
    assert reads.take_all() == []


def test_a_forwarded_read_can_be_answered_during_its_whole_timeout() -> None:
    reads = ForwardedReads(0)
    reads.waiting = [b"a"]
    number = reads.begin()
    assert [reads.tick(2), reads.tick(2)] == [[], []]
    assert list(reads.take(number)) == [b"a"]


def test_a_late_answer_does_not_take_back_a_confirmation() -> None:
    rounds = ReadRounds()
    for commit in (1, 2):
        rounds.begin(commit)
    for number in (2, 1):
        rounds.confirm(2, number)
    assert len(rounds.take_confirmed((1, 2, 3), 1)) == 2
