"""Whose handshake takes the next step."""

import random

from etcdpy.server.process.handshake_queue import AT_ONCE, HandshakeQueue


class Steps:
    def __init__(self):
        self.queue, self.taken = HandshakeQueue(), []

    def add(self, name, address="flood", has_begun=False, is_open=True):
        def step():
            self.taken += [name] * is_open
            return is_open

        self.queue.add(address, step, has_begun=has_begun)

    def flood(self, count, **options):
        for number in range(count):
            self.add(number, **options)

    def next(self, count):
        self.taken.clear()
        for _ in range(count):
            self.queue.release()
        return self.taken


def test_another_address_waits_for_one_step_of_a_flood():
    steps = Steps()
    steps.flood(1000)
    steps.flood(1000, has_begun=True)
    steps.add("other", address="other")
    assert "other" in steps.next(2)


def test_within_an_address_the_oldest_and_the_newest_connection_get_turns_between_those_that_have_begun():
    steps = Steps()
    steps.flood(AT_ONCE)
    steps.add("oldest")
    steps.flood(1000)
    steps.add("newest")
    for _ in range(1000):
        steps.add("begun", has_begun=True)
    assert [name for name in steps.next(12) if name != "begun"] == ["oldest", 0, 1, "newest"]


def test_every_open_connection_gets_one_turn_and_no_turn_is_lost():
    source, steps, expected, released = random.Random(1), Steps(), [], 0
    for number in range(3000):
        is_open = source.random() < 0.7
        steps.add(number, source.choice("abc"), source.random() < 0.5, is_open)
        expected += [number] * is_open
        while len(steps.taken) > released and (source.random() < 0.4 or number == 2999):
            steps.queue.release()
            released += 1
        assert len(steps.taken) - released == min(AT_ONCE, len(expected) - released)
    assert sorted(steps.taken) == expected
