"""The size of the store, which the quota limits."""

from __future__ import annotations

import sys

from etcdpy.server.v3.commands import DeleteRange, Put, Range, Txn
from etcdpy.server.v3.store.store import Store


def compact(store: Store) -> None:
    store.compact(store.revision)
    while store.trim(100):
        pass


def size_of(*puts: Put) -> int:
    store = Store()
    for put in puts:
        store.put(put)
    return store.bytes


def test_keys_values_old_versions_and_leases_all_count() -> None:
    small, large = Put(b"a"), bytes(1000)
    assert size_of(Put(b"a" + large)) == size_of(Put(b"a", large)) == size_of(small) + 1000
    assert size_of(Put(b"a", large), small) > size_of(Put(b"a", large))
    store = Store()
    store.grant_lease(7, 60, 0)
    assert store.bytes > 0


def test_after_a_compaction_only_the_living_versions_count() -> None:
    """Otherwise, a store with few keys would be full one day. There are more revisions than fit into one block."""
    store = Store()
    for number in range(700):
        store.put(Put(b"a", bytes(number)))
        store.put(Put(b"%d" % (number % 3), b"value"))
        store.delete_range(DeleteRange(b"%d" % (number % 3)))
    store.put(last := Put(b"a", b"last"))
    compact(store)
    assert store.bytes == store.keys.living_bytes == size_of(last)
    assert [record.value for record in store.keys.history.at(store.revision)] == [b"last"]


def test_a_restored_backup_has_only_the_living_versions() -> None:
    store = Store()
    for put in (Put(b"a", b"old"), Put(b"b"), last := Put(b"a", b"last")):
        store.put(put)
    store.delete_range(DeleteRange(b"b"))
    store.begin_again(100)
    assert (store.bytes, store.keys.compacted, len(store.keys.deleted)) == (size_of(last), store.revision, 0)


def test_compaction_lets_go_of_old_versions_and_deleted_keys() -> None:
    store, old, unused = Store(), bytes(range(9)), bytes(range(9))
    for put in (Put(b"a", old), Put(b"b", old), Put(b"a", b"new")):
        store.put(put)
    del put
    store.delete_range(DeleteRange(b"b"))
    store.put(Put(b"c"))
    compact(store)
    assert (sys.getrefcount(old), len(store.keys.deleted)) == (sys.getrefcount(unused), 0)


def test_a_restored_backup_lets_go_of_old_versions_and_continues_with_the_next_revision() -> None:
    store = Store()
    store.put(Put(b"a", b"old"))
    store.put(Put(b"a", b"new"))
    store.begin_again(100)
    assert store.keys.living[b"a"].previous is None
    assert store.put(Put(b"b")).revision == store.revision == 104
    assert [record.value for record in store.range(Range(b"a", b"c", revision=103)).records] == [b"new"]


def test_a_key_that_was_deleted_and_created_again_is_read_once_at_old_revisions() -> None:
    store = Store()
    store.put(Put(b"a", b"first"))
    store.delete_range(DeleteRange(b"a"))
    store.put(Put(b"a", b"second"))
    store.put(Put(b"b"))
    reads = [store.range(Range(b"a", b"b", revision=revision)) for revision in (2, 3, 4)]
    assert [[record.value for record in read.records] for read in reads] == [[b"first"], [], [b"second"]]


def test_the_changes_of_a_large_transaction_are_freed_in_portions() -> None:
    store = Store()
    for _ in range(2):
        store.txn(Txn([], [Put(b"%d" % number) for number in range(10)], []))
    store.put(Put(b"last"))
    store.compact(store.revision)
    assert [store.trim(4) for _ in range(4)] == [True] * 4
