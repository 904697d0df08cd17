"""Ranges are right, however the keys are divided into blocks."""

from __future__ import annotations

import random

import pytest

from etcdpy.server.v3.commands import OPEN_END
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.sorted_records import SortedRecords

KEYS = [b"%d" % number for number in range(40)]


@pytest.mark.parametrize("seed", range(10))
def test_ranges_are_those_of_a_sorted_dict(seed: int) -> None:
    draw, sorted_at = random.Random(seed), 10 * seed
    records = SortedRecords(is_sorted=False, block_keys=2)
    model: dict[bytes, Record] = {}
    for step in range(1000):
        if step == sorted_at:
            records.sort()
        key = draw.choice(KEYS)
        if draw.random() < (0.05 if step // 200 % 2 else 0.8):  # the records grow and shrink in turn
            model[key] = Record(key, b"", 1, step, 1, 0)
            records.put(model[key])
        elif model.pop(key, None):
            records.remove(key)
        if step >= sorted_at:
            begin, end = draw.choice(KEYS), draw.choice([OPEN_END, draw.choice(KEYS)])
            expected = [model[key] for key in sorted(model) if begin <= key and (end == OPEN_END or key < end)]
            assert list(records.between(begin, end)) == expected
            assert records.count(begin, end) == len(expected)
