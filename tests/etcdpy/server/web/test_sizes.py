"""The sizes by prefix add up to what the quota counts."""

import random
from collections import Counter

import pytest

from etcdpy.server.v2.store.store import Store as V2Store
from etcdpy.server.v3.commands import DeleteRange, Put
from etcdpy.server.v3.store.store import Store
from etcdpy.server.web import sizes
from tests.support.steps import finished


def total(rows, field):
    return sum(row[field] for row in rows)


def names(rows):
    return [bytes.fromhex(row["prefix"]) for row in rows]


def store_with(*keys):
    store = Store()
    for key in keys:
        store.put(Put(key, b""))
    return store


def compact(store, revision):
    store.compact(revision)
    while store.trim(1000):
        pass


@pytest.mark.plain
@pytest.mark.parametrize("seed", range(10))
def test_the_rows_explain_the_store_and_a_compaction_frees_their_history(seed, monkeypatch):
    monkeypatch.setattr(sizes, "AT_ONCE", 7)
    dice, store = random.Random(seed), Store()
    for step in range(300):
        key = bytes(dice.choices(b"//a\0\xff", k=dice.randint(1, 5)))
        store.put(Put(key, bytes(dice.randrange(500))))
        if dice.random() < 0.2:
            store.delete_range(DeleteRange(key, key + b"0"))
        if step == 150:
            compact(store, store.revision - 20)
    store.put(Put(b"last", b""))
    depth, before = seed % 4, store.bytes
    rows, few = (finished(sizes.of_v3(store, b"", depth, limit)) for limit in (1000, 3))
    below = [record.key[1:].split(b"/", depth)[depth:] for record in store.keys.living.values()]
    expected = Counter(
        record.key.removesuffix(b"".join(rest)) if depth else b""
        for record, rest in zip(store.keys.living.values(), below, strict=True)
    )
    assert Counter(dict(zip(names(rows), (row["keys"] for row in rows), strict=True))) == expected
    assert rows == sorted(rows, key=lambda row: -row["bytes"] - row["history_bytes"])
    assert (few[:3], few[-1].get("others", 0)) == (rows[:3], len(rows[3:]))
    compact(store, store.revision)
    for each in (rows, few):
        assert (total(each, "bytes"), total(each, "history_bytes")) == (store.bytes, before - store.bytes)


@pytest.mark.parametrize(
    ("prefix", "depth", "expected"),
    [
        (b"", 1, {b"/app/", b"/apple", b"top", b"\xff\xff/"}),
        (b"/app/", 1, {b"/app/a/", b"/app/b"}),
        (b"/app", 1, {b"/app/a/", b"/app/b", b"/apple"}),
        (b"/app/", 2**62, {b"/app/a/1", b"/app/b"}),
        (b"/app", 0, {b"/app"}),
        (b"\xff", 1, {b"\xff\xff/"}),
        (b"none", 0, set()),
    ],
)
def test_levels(prefix, depth, expected):
    store = store_with(b"/app/a/1", b"/app/b", b"/apple", b"top", b"\xff\xff/x")
    assert set(names(finished(sizes.of_v3(store, prefix, depth, 10)))) == expected


def test_a_long_history_takes_many_steps_between_which_it_may_be_compacted():
    store = store_with(*[b"hot"] * 5000)
    assert len(list(sizes.of_v3(store, b"", 1, 10))) >= 10
    steps = sizes.of_v3(store, b"", 1, 10)
    next(steps)
    compact(store, store.revision)
    assert total(finished(steps), "bytes") == store.bytes


def test_many_keys_take_many_steps():
    store = store_with(*(b"%d" % number for number in range(5000)))
    assert len(list(sizes.of_v3(store, b"", 1, 10))) >= 5


def test_long_keys_make_no_huge_response():
    store = store_with(*(bytes([letter]) * 1_000_000 for letter in b"abcde"))
    rows = finished(sizes.of_v3(store, b"", 1, 10))
    assert (len(rows), rows[-1]["others"], total(rows, "bytes")) == (3, 3, store.bytes)


def test_v2_counts_hidden_and_deep_keys_and_may_change_meanwhile():
    store = V2Store()
    for path in ("/_hidden/a", "/file", "/deep" * 1100, "/deep/b", *(f"/many/{number}" for number in range(600))):
        store.set(path, "value", False, None, False, 0)
    rows = finished(sizes.of_v2(store, b"", 10))
    assert names(rows) == [b"/deep/", b"/many/", b"/_hidden/", b"/file"]
    assert (total(rows, "keys"), total(rows, "bytes")) == (604, store.bytes)
    steps = sizes.of_v2(store, b"/many/", 10)
    next(steps)
    store.delete("/many/599", False, False, 0)
    assert total(finished(steps), "keys") == 599
