"""Bounds the messages that wait for the next save.

While a disk hangs, a follower produces an acknowledgement for every append, and a pre-vote for every election timeout.
Raft tolerates lost messages, so one message of each kind per recipient is enough. For example, acknowledgements of the
indexes 7, 9 and 8 become a single acknowledgement of 9.
"""

from __future__ import annotations

from raft.messages import Message, MessageType


def merge(messages: list[Message]) -> list[Message]:
    """Keep the last message of each kind and recipient. An acknowledgement keeps the highest index of its term."""
    kept: dict[tuple[int, int, bool], Message] = {}
    for message in messages:
        key = message.type, message.to, message.reject
        earlier = kept.pop(key, message)
        is_acknowledgement = message.type == MessageType.APP_RESP and not message.reject
        if is_acknowledgement and earlier.term == message.term and earlier.index > message.index:
            message = message._replace(index=earlier.index)
        kept[key] = message
    return list(kept.values())
