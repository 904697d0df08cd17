"""The gauges of the v2 store show its present state."""

from __future__ import annotations

from etcdpy.server.quota import Quota
from etcdpy.server.v2.api.counters import RequestCounters
from etcdpy.server.v2.api.metrics import V2Metrics
from etcdpy.server.v2.store.store import Store

SECOND = 10**9
NOW = 1_700_000_000 * SECOND


def value(name: str, store: Store, now_ns: int = NOW) -> float:
    families = V2Metrics(store, RequestCounters(), lambda: now_ns, Quota(lambda: 0, 1)).collect()
    return next(sample.value for family in families for sample in family.samples if sample.name == name)


def test_the_lag_of_expiry_begins_at_the_deadline() -> None:
    store = Store()
    store.set("/a", "", False, 5 * SECOND, False, NOW)
    assert [value("etcdpy_expiry_lag_seconds", store, NOW + seconds * SECOND) for seconds in (1, 7)] == [0, 2]


def test_each_expired_key_counts() -> None:
    store = Store()
    for path in ("/a", "/b"):
        store.set(path, "", False, SECOND, False, NOW)
    store.expire(NOW + SECOND)
    assert value("etcd_debugging_store_expires_total", store) == 2


def test_only_present_watchers_count() -> None:
    store = Store()
    watchers = [store.watch("/a", False, True, 0, lambda event: None, lambda: None) for _ in range(3)]
    store.unwatch(watchers[0])
    assert value("etcd_debugging_store_watchers", store) == 2


def test_only_successful_reads_count() -> None:
    store = Store()
    store.stats.counters.update(getsSuccess=1, getsFail=2)
    assert value("etcd_debugging_store_reads_total", store) == 1


def test_the_size_of_the_store_has_both_names_of_etcd_next_to_its_quota() -> None:
    families = V2Metrics(Store(), RequestCounters(), lambda: NOW, Quota(lambda: 5, 9)).collect()
    shown = {sample.name: sample.value for family in families for sample in family.samples}
    assert shown["etcd_mvcc_db_total_size_in_bytes"] == shown["etcd_mvcc_db_total_size_in_use_in_bytes"] == 5
    assert shown["etcd_server_quota_backend_bytes"] == 9
