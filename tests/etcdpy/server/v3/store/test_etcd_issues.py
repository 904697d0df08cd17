"""Bugs of etcd's store, with their numbers. This store must not have them. Those of watches over HTTP are in
`api/test_watch.py`."""

from __future__ import annotations

import pytest

from etcdpy.server.v3.commands import Compare, CompareResult, CompareTarget, DeleteRange, Put, Range, Txn
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.store import snapshot
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.store import Store
from etcdpy.server.v3.store.watcher import Watcher


def store_with(*keys: bytes) -> Store:
    store = Store()
    for key in keys:
        store.put(Put(key, b"x"))
    return store


def watch(store: Store, start: int = 0) -> Watcher:
    """All keys."""
    watcher = Watcher(b"\0", b"\0", start, lambda: None, prev_kv=True)
    store.watch(watcher)
    return watcher


def events(store: Store, watcher: Watcher) -> list[tuple[int, bytes, int]]:
    """Revision, key and version of all unread events."""
    found = []
    while watcher.unread:
        read = store.read_events(watcher).events
        found += [(event.record.mod_revision, event.record.key, event.record.version) for event in read]
    return found


def reloaded(store: Store) -> Keyspace:
    return snapshot.load(snapshot.dump(store.keys))


def test_15271_after_a_snapshot_from_the_leader_a_watch_does_not_go_back() -> None:
    store, leader = store_with(b"a", b"b"), store_with(b"a", b"b", b"c", b"d")
    watcher = watch(store, 1)
    assert len(events(store, watcher)) == 2
    store.restore(reloaded(leader))
    assert events(store, watcher) == [(4, b"c", 1), (5, b"d", 1)]


def test_17247_a_transaction_gives_each_event_once() -> None:
    store = store_with(b"a")
    watcher = watch(store)
    holds = Compare(b"a", b"", CompareTarget.VERSION, CompareResult.EQUAL, 1)
    nested = Txn([holds], [Put(b"b", b"1")], [Put(b"b", b"2")])
    store.txn(Txn([holds], [Range(b"\0", b"\0"), nested, Put(b"a", b"2")], []))
    assert events(store, watcher) == [(3, b"b", 1), (3, b"a", 2)]


def test_17780_the_revision_stays_after_a_crash_during_a_compaction() -> None:
    store = store_with(*[b"a"] * 20)
    store.delete_range(DeleteRange(b"a"))
    store.compact(22)
    for _ in range(25):
        assert reloaded(store).revision == 22
        store.trim(1)


@pytest.mark.parametrize("trimmed", [0, 1, 100])
def test_18089_and_19179_a_deletion_at_the_compacted_revision_is_not_lost(trimmed: int) -> None:
    store = store_with(b"a", b"b")
    store.delete_range(DeleteRange(b"a"))
    late = watch(store, 4)
    store.put(Put(b"c", b"x"))
    store.compact(4)
    store.trim(trimmed)
    expected = [(4, b"a", 0), (5, b"c", 1)]
    assert events(store, late) == expected
    assert events(store, watch(store, 4)) == expected
    store.restore(reloaded(store))
    assert events(store, watch(store, 4)) == expected


def test_18667_a_transaction_that_reads_a_compacted_revision_changes_nothing() -> None:
    """In etcd, the members that had compacted already refused it, and the others did not."""
    store = store_with(b"a", b"a", b"a")
    store.compact(3)
    before = b"".join(snapshot.dump(store.keys))
    for trimmed in (0, 1, 100):
        store.trim(trimmed)
        with pytest.raises(RequestError, match="required revision has been compacted"):
            store.txn(Txn([], [Put(b"b", b"1"), Range(b"a", revision=2)], []))
        assert b"".join(snapshot.dump(store.keys)) == before
