"""Programs that were written for version 0.1 keep working."""

from __future__ import annotations

from random import Random

import pytest

from raft.config import Config
from raft.errors import StepRefused
from raft.messages import ConfState, Message, MessageType
from raft.rawnode import RawNode
from raft.storage import MemoryStorage


def follower() -> RawNode:
    return RawNode(Config(id=1, random=Random(1)), MemoryStorage(ConfState((1, 2, 3))))


def test_an_invalid_message_raises_step_refused() -> None:
    with pytest.raises(StepRefused):
        follower().step(Message(MessageType.HEARTBEAT, 3, 2, 1))


def test_commit_told_is_the_highest_commit_index_from_a_leader() -> None:
    node = follower()
    node.step(Message(MessageType.APP, 1, 2, 1, commit=7))
    assert (node.commit_told, node.commit) == (7, 0)
