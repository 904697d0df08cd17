"""Descriptions that the recorded scenarios don't show."""

from __future__ import annotations

from raft.describe import describe_message
from raft.messages import ConfState, Message, MessageType, Snapshot


def test_a_snapshot_is_shown_with_its_own_term() -> None:
    message = Message(MessageType.SNAP, 2, 1, 5, snapshot=Snapshot(7, 3, ConfState((1, 2))))
    assert "term 5 snapshot 3/7" in describe_message(message)


def test_a_snapshot_is_shown_with_its_learners() -> None:
    message = Message(MessageType.SNAP, 2, 1, 5, snapshot=Snapshot(7, 3, ConfState((1,), (2,))))
    assert "voters 1 learners 2" in describe_message(message)
