"""The size of the store, which the quota limits."""

from __future__ import annotations

from etcdpy.v3.commands import DeleteRange, Put
from etcdpy.v3.store.store import Store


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
