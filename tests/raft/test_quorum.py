"""Majorities, compared with counting."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from raft import quorum
from raft.quorum import VoteResult


@given(st.lists(st.integers(0, 20), max_size=9))
def test_committed_index_is_the_largest_index_of_a_majority(matches: list[int]) -> None:
    reached = [index for index in range(21) if sum(match >= index for match in matches) > len(matches) / 2]
    assert quorum.committed_index(list(matches)) == max(reached, default=0)


@given(st.sets(st.integers(1, 9)), st.dictionaries(st.integers(1, 12), st.booleans()))
def test_an_election_ends_when_no_further_vote_can_change_it(voters: set[int], votes: dict[int, bool]) -> None:
    def wins(missing: bool) -> bool:
        return sum(votes.get(voter, missing) for voter in voters) > len(voters) / 2

    expected = VoteResult.WON if wins(False) else VoteResult.PENDING if wins(True) else VoteResult.LOST
    assert quorum.vote_result(voters, votes) == expected


@given(st.integers(1, 100))
def test_two_majorities_have_a_common_member(voters: int) -> None:
    assert 2 * quorum.majority(voters) > voters >= quorum.majority(voters)
