"""A large request is copied seldom, in whatever pieces it arrives."""

import random

from etcdpy.base.protocol.framing import MessageReader, prefix
from tests.support.copies import copies_at_once, cut_anywhere


def taken(reader, pieces):
    messages = []
    for piece in pieces:
        reader.add(piece)
        while reader.has_message():
            messages.append(reader.take())
    return messages


def test_messages_may_arrive_in_any_pieces():
    dice = random.Random(1)
    for _ in range(200):
        messages = [dice.randbytes(size) for size in dice.choices([0, 1, 50, 4000, 5000, 40_000], k=8)]
        body, reader = b"".join([prefix(len(message)) + message for message in messages]), MessageReader(1 << 20, False)
        assert taken(reader, cut_anywhere(body + prefix(9) + b"abc", dice)) == messages
        assert (reader.size, reader.needed_bytes) == (8, 9)


def test_the_frames_of_a_message_are_copied_once():
    size = 1 << 20
    frames = [prefix(size), *[bytes(16_384) for _ in range(size // 16_384)]]
    assert copies_at_once(lambda: taken(MessageReader(size, False), frames), size) == 1


def test_a_message_in_tiny_frames_needs_no_more_memory():
    reader = MessageReader(1 << 20, False)
    reader.add(prefix(1 << 20))
    assert copies_at_once(lambda: taken(reader, (bytes(10) for _ in range(5000))), 50_000) == 1


def test_the_beginning_of_a_message_does_not_keep_the_one_before_it_in_memory():
    def receive():
        for reader in readers:
            taken(reader, [prefix(16_000) + bytes(16_000) + prefix(9)])

    readers = [MessageReader(1 << 20, False) for _ in range(100)]
    assert copies_at_once(receive, 100 * 16_000) == 0
