"""`--discovery-srv`."""

from __future__ import annotations

import sys

import dns.exception
import dns.rdata
import dns.resolver
import pytest

from tests.support.etcdctl import etcdctl

RECORDS = {
    "_etcd-client-ssl._tcp.both.test": ["0 0 1 a.both.test.", "0 0 2 b.both.test."],
    "_etcd-client._tcp.both.test": ["0 0 3 c.both.test."],
    "_etcd-client._tcp.plain.test": ["0 0 4 d.plain.test."],
    "_etcd-client._tcp.silent.test": ["0 0 5 e.silent.test."],
}


@pytest.fixture(autouse=True)
def _records(monkeypatch: pytest.MonkeyPatch) -> None:
    def resolve(name: str, kind: str, search: bool) -> list[dns.rdata.Rdata]:
        if name == "_etcd-client-ssl._tcp.silent.test":
            raise dns.exception.Timeout
        if name not in RECORDS:
            raise dns.resolver.NXDOMAIN
        return [dns.rdata.from_text("IN", kind, text) for text in RECORDS[name]]

    monkeypatch.setattr(dns.resolver, "resolve", resolve)


@pytest.mark.parametrize(
    ("domain", "text"),
    [
        ("both.test", "Cluster-Endpoints: https://a.both.test:1, https://b.both.test:2, http://c.both.test:3\n"),
        ("plain.test", "Cluster-Endpoints: http://d.plain.test:4\n"),
        ("other.test", "dns lookup errors: other.test has no SRV records"),
        ("silent.test", "dns lookup errors: the DNS look-up of the SRV records of _etcd-client-ssl._tcp.silent"),
    ],
)
def test_the_records_replace_the_endpoints(domain: str, text: str) -> None:
    assert etcdctl(f"--debug --endpoints a:1 -D {domain} get").errors.startswith(text)


def test_a_missing_package_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "dns.resolver", None)
    assert "pip install dnspython" in etcdctl("-D both.test get").errors
