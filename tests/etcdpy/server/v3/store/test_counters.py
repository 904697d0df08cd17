"""The numbers for metrics."""

from __future__ import annotations

from etcdpy.server.v3.commands import Compare, DeleteRange, Put, Range, Txn
from etcdpy.server.v3.store.store import Store
from etcdpy.server.v3.store.watcher import Watcher


def test_the_store_counts_its_operations_also_within_transactions() -> None:
    store = Store()
    store.watch(watcher := Watcher(b"a", b"", 0, int))
    for id in (1, 2):
        store.grant_lease(id, 1, 0)
    store.put(Put(b"a", b"12"))
    store.begin_range(Range(b"a"))
    store.begin_txn(
        Txn([Compare(b"a", b"", 0, 0, 1)], [Put(b"a", b"1"), Txn([], [Range(b"a"), DeleteRange(b"b")], [])], [])
    )
    store.renew_leases([1, 9], 0)
    store.revoke_lease(1)
    store.expire_leases([2], 10**9)
    assert store.watches.count_slow() == 1
    store.read_events(watcher)
    store.compact(3)
    store.trim(10)
    expected = {"ranges": 3, "puts": 2, "put_bytes": 5, "deletes": 1, "txns": 1, "events": 2, "compacted_versions": 1}
    expected |= {"leases_granted": 2, "leases_renewed": 1, "leases_revoked": 2, "leases_expired": 1}
    assert {name: getattr(store.counters, name) for name in expected} == expected
