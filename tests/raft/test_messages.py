"""Numbers and fields are sent and stored by their position, so every release must keep them."""

from __future__ import annotations

from enum import IntEnum

import pytest

from raft.messages import ConfChangeType, ConfState, Entry, EntryType, HardState, Message, MessageType, Snapshot


@pytest.mark.parametrize(
    ("numbered", "first", "names"),
    [
        (EntryType, 0, "NORMAL CONF_CHANGE"),
        (ConfChangeType, 0, "ADD_VOTER REMOVE UPDATE ADD_LEARNER"),
        (MessageType, 1, "APP APP_RESP VOTE VOTE_RESP PRE_VOTE PRE_VOTE_RESP HEARTBEAT HEARTBEAT_RESP"),
        (MessageType, 9, "SNAP PROP READ_INDEX READ_INDEX_RESP TIMEOUT_NOW TRANSFER_LEADER"),
    ],
)
def test_types_have_the_numbers_of_the_first_release(numbered: type[IntEnum], first: int, names: str) -> None:
    for number, name in enumerate(names.split(), first):
        assert numbered[name] == number


def test_fields_have_the_order_of_the_first_release() -> None:
    assert [" ".join(each._fields) for each in (Entry, HardState, ConfState, Snapshot, Message)] == [
        "term index type data",
        "term vote commit",
        "voters learners",
        "index term conf_state",
        "type to sender term log_term index entries commit reject reject_hint context snapshot stamp_ns",
    ]
