"""For promises about large values: how much memory they need, and that they may arrive in any pieces."""

import tracemalloc


def copies_at_once(action, size):
    """The peak of the memory that `action` allocates, in multiples of `size`."""
    tracemalloc.start()
    try:
        action()
        return round(tracemalloc.get_traced_memory()[1] / size)
    finally:
        tracemalloc.stop()


def cut_anywhere(data, dice):
    pieces, at = [], 0
    while at < len(data):
        size = dice.choice([0, 1, 2, 3, 5, 100, 3000, 16_384, 70_000])
        pieces.append(data[at : at + size])
        at += size
    return pieces
