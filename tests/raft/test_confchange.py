"""Changes of the membership, compared with sets."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raft import confchange
from raft.errors import ConfChangeRefused
from raft.messages import ConfChange, ConfChangeType, ConfState

ids = st.integers(1, 5)
changes = st.builds(ConfChange, st.sampled_from(ConfChangeType), ids, st.binary(max_size=5))


@given(changes)
def test_membership_changes_can_be_encoded_and_decoded(change: ConfChange) -> None:
    assert confchange.decode(confchange.encode(change)) == change


@given(st.lists(changes, max_size=20))
def test_membership_changes_match_a_model_with_sets(todo: list[ConfChange]) -> None:
    conf_state = ConfState((1, 2, 3))
    roles = dict.fromkeys((1, 2, 3), "voter")
    for change in todo:
        after = dict(roles)
        if change.type != ConfChangeType.UPDATE:
            after.pop(change.node_id, None)
        if change.type == ConfChangeType.ADD_VOTER:
            after[change.node_id] = "voter"
        if change.type == ConfChangeType.ADD_LEARNER:
            after[change.node_id] = "learner"
        before, conf_state = conf_state, confchange.apply(conf_state, change)
        roles = after if "voter" in after.values() else roles
        assert conf_state.voters == tuple(sorted(member for member, role in roles.items() if role == "voter"))
        assert conf_state.learners == tuple(sorted(member for member, role in roles.items() if role == "learner"))
        assert len(set(before.voters) ^ set(conf_state.voters)) <= 1, "one voter at a time, so majorities meet"


def test_the_second_of_two_removals_does_not_remove_the_last_voter() -> None:
    assert confchange.apply(ConfState((1,), (2,)), ConfChange(ConfChangeType.REMOVE, 1)) == ConfState((1,), (2,))


def test_the_members_are_sorted_by_their_ids() -> None:
    for kind, expected in (
        (ConfChangeType.ADD_VOTER, ((1, 2, 8), (3, 16))),
        (ConfChangeType.ADD_LEARNER, ((1, 8), (2, 3, 16))),
    ):
        assert confchange.apply(ConfState((1, 8), (3, 16)), ConfChange(kind, 2)) == expected


@pytest.mark.parametrize("data", [b"", b"\x09" + bytes(8)], ids=["cut off", "unknown type"])
def test_invalid_data_is_refused(data: bytes) -> None:
    with pytest.raises(ConfChangeRefused):
        confchange.decode(data)
