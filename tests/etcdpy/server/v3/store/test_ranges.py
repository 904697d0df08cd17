"""Reads of old revisions in a long history, and the hash over them. `test_store.py` tests the options of reads."""

from __future__ import annotations

from itertools import product

import pytest

from etcdpy.server.v3.commands import DeleteRange, Put, Range, SortOrder, SortTarget, Txn
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.store.ranges import RangeResult
from etcdpy.server.v3.store.store import Store
from tests.etcdpy.server.v3.store.model import within


def store_with(*puts: Put) -> Store:
    store = Store()
    store.grant_lease(7, 60, 0)
    for put in puts:
        store.put(put)
    return store


def hash_of(store: Store, revision: int = 0, portion: int = 100) -> int:
    state = store.hash(revision)
    while state.step(portion):
        pass
    return state.value


def test_the_count_of_an_old_revision_is_right_after_thousands_of_changes() -> None:
    store = store_with(*(Put(b"%04d" % number) for number in range(2500)))
    store.delete_range(DeleteRange(b"0000", b"0005"))
    for revision in (11, 1024, 1025, 2049, 2501):
        assert store.range(Range(b"0", b"\0", revision=revision, count_only=True)).count == revision - 1


def test_a_hash_depends_on_each_part_of_each_key() -> None:
    histories = [[Put(b"a", b"1")], [Put(b"b", b"1")], [Put(b"a", b"2")], [Put(b"a1")], [Put(b"a", b"1", lease=7)]]
    hashes = [hash_of(store_with(*puts)) for puts in (*histories, 2 * histories[0], [])]
    assert len(set(hashes)) == len(hashes)


def test_a_hash_does_not_depend_on_its_portions_or_on_writes_between_them() -> None:
    store = store_with(Put(b"0"), Put(b"a"), Put(b"a\0"), Put(b"b"), Put(b"c"))
    expected, state = hash_of(store), store.hash()
    for _ in range(2):
        assert state.step(2)
        store.put(Put(b"c", b"later"))
    assert (state.step(2), state.value) == (False, expected)


def test_a_hash_needs_a_revision_that_can_be_read() -> None:
    store = store_with(Put(b"a"), Put(b"b"), Put(b"c"))
    store.compact(3)
    assert hash_of(store, 3)
    for ask, reason in (
        (lambda: store.hash(2), "compacted"),
        (lambda: store.hash(5), "future"),
    ):
        with pytest.raises(RequestError, match=reason):
            ask()


def test_each_revision_from_the_compacted_to_the_newest_one_can_be_read_and_counted() -> None:
    store, states = Store(), {1: set[bytes]()}
    for key in (b"a", b"b", b"c", b"b", b"d", b"a", b"b", b"e"):  # creates the key, or deletes it
        store.txn(Txn([], [DeleteRange(key) if key in states[store.revision] else Put(key)], []))
        states[store.revision] = states[store.revision - 1] ^ {key}
    store.compact(3)
    for revision, (key, end) in product(range(3, 10), [(b"b", b""), (b"b", b"d"), (b"a", b"\0")]):
        read = Range(key, end, limit=1, revision=revision)
        keys = sorted(one for one in states[revision] if within(one, key, end))
        assert store.range(read._replace(count_only=True)).count == store.range(read).count == len(keys)
        assert [record.key for record in store.range(read).records] == keys[:1]
        assert store.txn(Txn([], [read], [])).succeeded
        assert store.hash(revision).revision == revision
    with pytest.raises(RequestError, match="has been compacted"):
        store.compact(3)


@pytest.mark.parametrize(
    "read",
    [
        Range(b"a", b"z", 1, 0, SortOrder.DESCEND),
        Range(b"a", b"z", 1, 0, SortOrder.DESCEND, SortTarget.MOD),
        Range(b"a", b"z", 1, min_mod_revision=5),
    ],
)
def test_the_limit_counts_after_the_order_and_the_bounds(read: Range) -> None:
    store = store_with(Put(b"a"), Put(b"b"), Put(b"c"), Put(b"d"))
    assert [record.key for record in store.range(read).records] == [b"d"]


def test_a_transaction_does_not_count_its_own_keys_at_an_old_revision() -> None:
    read = Range(b"a", b"z", revision=2, count_only=True)
    _, found = store_with(Put(b"a")).txn(Txn([], [Put(b"b"), read], [])).responses
    assert isinstance(found, RangeResult)
    assert found.count == 1


def test_a_negative_revision_means_the_newest_one() -> None:
    assert store_with(Put(b"a")).range(Range(b"a", revision=-1)).count == 1


def test_the_count_of_an_old_revision_ignores_a_new_key_at_the_end_of_the_range() -> None:
    store = store_with(Put(b"a"), Put(b"b"))
    assert store.range(Range(b"a", b"b", revision=2, count_only=True)).count == 1


def test_a_deleted_key_can_be_read_at_an_old_revision_also_after_an_earlier_deletion_is_freed() -> None:
    store = Store()
    for _ in range(2):
        store.put(Put(b"a"))
        store.delete_range(DeleteRange(b"a"))
    store.compact(4)
    store.trim(100)
    assert store.range(Range(b"a", revision=4)).count == 1


def test_equal_values_stay_in_the_order_of_their_keys() -> None:
    read = Range(b"a", b"z", sort_order=SortOrder.DESCEND, sort_target=SortTarget.VALUE)
    assert [record.key for record in store_with(Put(b"b"), Put(b"a")).range(read).records] == [b"a", b"b"]
