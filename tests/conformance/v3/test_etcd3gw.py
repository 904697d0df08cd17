"""etcd3gw, the client of OpenStack, works with etcdpy."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from etcd3gw.client import Etcd3Client
from etcd3gw.exceptions import Etcd3Exception

from tests.support.cluster import HOST, Cluster


@pytest.fixture
def etcd(monkeypatch: pytest.MonkeyPatch) -> Iterator[Etcd3Client]:
    monkeypatch.delenv("REQUESTS_CA_BUNDLE", raising=False)  # it would replace `ca_cert`
    monkeypatch.delenv("CURL_CA_BUNDLE", raising=False)
    with Cluster(1, tls=True) as cluster:
        yield Etcd3Client(HOST, cluster.members[0].port, "https", ca_cert=str(cluster.ca), timeout=10)


def test_keys(etcd: Etcd3Client) -> None:
    assert etcd.status()["version"].startswith("3.7.")
    assert len(etcd.members()) == 1
    assert etcd.put("/a", "1")
    assert not etcd.create("/a", "2")
    assert etcd.replace("/a", "1", "3")
    assert not etcd.replace("/a", "1", "4")
    assert etcd.create("/b", "5")
    assert etcd.get("/a") == [b"3"]
    assert [value for value, _ in etcd.get_prefix("/")] == [b"3", b"5"]
    assert etcd.delete("/a")
    assert not etcd.delete("/a")
    assert etcd.delete_prefix("/")
    assert etcd.get_all() == []


def test_leases_and_locks(etcd: Etcd3Client) -> None:
    lease = etcd.lease(ttl=60)
    etcd.put("/a", "1", lease=lease)
    assert lease.refresh() == 60
    assert lease.keys() == [b"/a"]
    assert lease.revoke()
    assert etcd.get("/a") == []
    lock, other = etcd.lock("x", ttl=60), etcd.lock("x", ttl=60)
    with lock:
        assert lock.is_acquired()
        assert not other.acquire()
    assert other.acquire()


def test_watches(etcd: Etcd3Client) -> None:
    events, cancel = etcd.watch_prefix("/services/")
    for key, value in (("/other", "0"), ("/services/a", "1"), ("/services/b", "2")):
        etcd.put(key, value)
    seen = [next(events)["kv"] for _ in range(2)]
    cancel()
    assert [(pair["key"], pair["value"]) for pair in seen] == [(b"/services/a", b"1"), (b"/services/b", b"2")]


def test_errors_are_recognised(etcd: Etcd3Client) -> None:
    with pytest.raises(Etcd3Exception) as refused:
        etcd.put("/a", "1", lease=etcd.lease(ttl=60).__class__(9, etcd))
    assert "requested lease not found" in str(refused.value.detail_text)
