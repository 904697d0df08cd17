"""Limits of transactions. `test_store.py` tests what they do."""

from __future__ import annotations

from contextlib import nullcontext
from random import Random
from typing import Any

import pytest

from etcdpy.server.v3.commands import Compare, CompareResult, CompareTarget, DeleteRange, Put, Range, Txn
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.store.store import Store
from tests.etcdpy.server.v3.store.test_store import outcome, plain

KEYS = 2_000
EXISTS = Compare(b"\0", b"\0", CompareTarget.VERSION, CompareResult.GREATER, 0)
ALL = Range(b"\0", b"\0")


@pytest.fixture(scope="module")
def store() -> Store:
    store = Store()
    for number in range(KEYS):
        store.put(Put(b"%d" % number))
    return store


@pytest.mark.parametrize(
    "txn",
    [
        Txn([EXISTS] * 128, [], []),
        Txn([], [], [Txn([], [ALL] * 128, [])]),
        Txn([], [], [DeleteRange(b"\0", b"\0")] * 128),
    ],
)
def test_a_small_transaction_cannot_visit_all_keys_again_and_again(store: Store, txn: Txn) -> None:
    with pytest.raises(RequestError, match="too many operations"):
        store.txn(txn)


def test_comparisons_in_slices_have_the_same_limit(store: Store) -> None:
    store.begin_read_txn(Txn([EXISTS] * 101, [], []))
    with pytest.raises(RequestError, match="too many operations"):
        store.begin_read_txn(Txn([EXISTS] * 102, [], []))


def test_a_transaction_may_visit_all_keys_some_times(store: Store) -> None:
    assert store.txn(Txn([EXISTS] * 50, [ALL] * 51, [])).succeeded


def test_the_largest_limit_works_for_old_revisions(store: Store) -> None:
    for revision in (0, 3):
        read = Range(b"\0", b"\0", limit=2**63 - 1, revision=revision)
        assert len(store.range(read).records) == (2 if revision else KEYS)


@pytest.mark.parametrize(
    ("target", "result", "holds"),
    [(CompareTarget.VERSION, 9, True), (9, CompareResult.EQUAL, True), (9, CompareResult.LESS, False)],
)
def test_unknown_numbers_in_a_comparison_stop_no_member(store: Store, target: int, result: int, holds: bool) -> None:
    assert store.txn(Txn([Compare(b"1", b"", target, result, 5)], [], [])).succeeded == holds


def test_the_visits_of_nested_transactions_add_up(store: Store) -> None:
    with pytest.raises(RequestError, match="too many operations"):
        store.txn(Txn([], [], [Txn([], [ALL] * 2, [])] * 64))


@pytest.mark.parametrize(
    ("operations", "reason"),
    [
        ([Put(b"b", b"", 9)], "lease not found"),
        ([Put(b"b", ignore_value=True)], "key not found"),
        ([DeleteRange(b"a"), Txn([], [Put(b"a", ignore_lease=True)], [])], "key not found"),
        ([DeleteRange(b"a", b"\0"), Put(b"a", ignore_value=True)], "key not found"),
        ([Range(b"a", revision=99)], "future revision"),
    ],
)
def test_a_transaction_that_would_fail_in_the_middle_changes_nothing(operations: list[Any], reason: str) -> None:
    store = Store()
    store.put(Put(b"a"))
    with pytest.raises(RequestError, match=reason):
        store.txn(Txn([], [Put(b"first"), *operations], []))
    assert [record.key for record in store.range(ALL).records] == [b"a"]
    assert store.txn(Txn([], [Put(b"next")], [])).revision == 3


def test_a_read_of_a_compacted_revision_stops_a_transaction_before_its_writes() -> None:
    store = Store()
    for _ in range(2):
        store.put(Put(b"a"))
    store.compact(3)
    with pytest.raises(RequestError, match="compacted"):
        store.txn(Txn([], [Put(b"b"), Range(b"a", revision=2)], []))
    assert store.range(Range(b"b")).count == 0


@pytest.mark.parametrize(("key", "is_deleted"), [(b"a", False), (b"b", True), (b"c", True), (b"d", False)])
def test_a_put_that_keeps_a_deleted_value_stops_a_transaction_before_its_writes(key: bytes, is_deleted: bool) -> None:
    store = Store()
    for name in (b"a", b"b", b"c", b"d"):
        store.put(Put(name))
    with pytest.raises(RequestError, match="key not found") if is_deleted else nullcontext():
        store.txn(Txn([], [DeleteRange(b"b", b"d"), Put(key, ignore_value=True)], []))
    assert store.range(ALL).count == (4 if is_deleted else 2)


@pytest.mark.parametrize("seed", range(3))
def test_one_comparison_with_one_put_has_the_result_of_any_other_transaction(seed: int) -> None:
    of, short, general = Random(seed).choice, Store(), Store()
    for store in (short, general):
        store.grant_lease(7, 60, 0)
    for _ in range(300):
        key, other = of([b"a", b"b", b"c"]), b"%d" % of(range(50))
        compare = Compare(key, b"", CompareTarget.MOD, of(list(CompareResult)), of([0, short.revision]))
        put = Put(of([key, other]), b"", of([0, 0, 7, 8]), of([False, True]), of([False, False, True]))
        failure = of([[], [Range(key)]])
        expected = outcome(general.begin_txn, Txn([compare, compare], [put], failure))
        assert outcome(short.begin_txn, Txn([compare], [put], failure)) == expected
        assert short.bytes == general.bytes
        assert set(short.keys.leases.existing(7).keys) == set(general.keys.leases.existing(7).keys)
    assert plain(short.range(ALL)) == plain(general.range(ALL))
    assert short.counters.puts == general.counters.puts > 0
