"""The target for a whole connection of HTTP/1.x."""

import random

from tests.support.recording_server import executed, executed_by_model
from tests.support.request_sequences import Write, cut, requests_of, sequence
from tests.support.simulated_time import in_simulated_time


def target(data):
    """The server may refuse more than the model. But it executes nothing else, on either lane and wherever the data is
    cut. It responds to all that it executes, and leaves nothing behind."""
    dice, allowed, found = random.Random(data), executed_by_model(requests_of(data)), []
    for fast_lane in (False, True):
        pieces = cut(dice, data, dice.choice([1, 4, 30]))
        found = in_simulated_time(executed(pieces, [dice.choice([0, 1, 5]) for _ in pieces], fast_lane))
        assert found == allowed[: len(found)]
    return bool(found)


def seeds():
    def write(number):
        return Write((b"PUT", b"POST")[number % 2], b"/keys?%d" % number, b"text/plain", b"value=0\r\n\r\n")

    return [sequence(random.Random(seed), write) for seed in range(8)]
