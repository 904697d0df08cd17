"""`--discovery-srv`: the members of a new cluster come from DNS."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import pytest

from etcdpy.base.names.resolver import DnsError
from etcdpy.base.names.srv import SrvRecord
from etcdpy.server.config.config import Config, Machine, parse
from etcdpy.server.config.flags import ConfigError

TLS = "_etcd-server-ssl._tcp.example.com"
PLAIN = "_etcd-server._tcp.example.com"
ADDRESSES = {"a.example.com": "10.0.0.1", "b.example.com": "10.0.0.2", "c.example.com": "10.0.0.3"}
RECORDS = [SrvRecord(host, 2380) for host in ADDRESSES]


def discovered(records: Mapping[str, Sequence[SrvRecord]], *arguments: str) -> Config:
    machine = Machine(srv_records=lambda name: records.get(name, ()), resolve=lambda host: [ADDRESSES.get(host, host)])
    flags = ["--name=infra2", "--discovery-srv=example.com", "--initial-advertise-peer-urls=http://10.0.0.2:2380"]
    return parse([*flags, *arguments], {}, machine)


def test_the_records_are_the_members() -> None:
    assert discovered({PLAIN: RECORDS}, "--initial-cluster=").initial_cluster == {
        "infra2": ("http://b.example.com:2380",),
        "a.example.com:2380": ("http://a.example.com:2380",),
        "c.example.com:2380": ("http://c.example.com:2380",),
    }


def test_records_for_https_and_with_another_name() -> None:
    config = discovered(
        {"_etcd-server-ssl-east._tcp.example.com": RECORDS},
        *("--discovery-srv-name=east", "--initial-advertise-peer-urls=https://b.example.com:2380"),
    )
    assert config.initial_cluster["infra2"] == ("https://b.example.com:2380",)


def test_localhost_is_an_address() -> None:
    records = {PLAIN: [SrvRecord("localhost", port) for port in (1, 2)]}
    config = discovered(records, "--initial-advertise-peer-urls=http://127.0.0.1:2")
    assert config.initial_cluster == {"localhost:1": ("http://localhost:1",), "infra2": ("http://localhost:2",)}


@pytest.mark.parametrize(
    ("records", "arguments", "reason"),
    [
        ({}, [], f"--discovery-srv: there are no SRV records for {TLS} or {PLAIN}"),
        (
            {PLAIN: RECORDS[:1]},
            [],
            "--discovery-srv: --initial-advertise-peer-urls is http://10.0.0.2:2380,"
            " but DNS has http://a.example.com:2380",
        ),
        ({TLS: RECORDS}, [], "http://10.0.0.2:2380, but DNS has https://b.example.com:2380"),
        ({TLS: RECORDS, PLAIN: RECORDS}, [], "a.example.com:2380 have the same address"),
        ({PLAIN: RECORDS}, ["--initial-cluster=infra2=http://10.0.0.2:2380"], "choose one of them"),
        ({PLAIN: RECORDS}, ["--initial-advertise-peer-urls=http://a:1,http://a:2"], "needs a single URL"),
    ],
)
def test_records_that_cannot_be_used(
    records: Mapping[str, Sequence[SrvRecord]], arguments: Sequence[str], reason: str
) -> None:
    with pytest.raises(ConfigError) as caught:
        discovered(records, *arguments)
    assert reason in str(caught.value)


def test_a_member_with_data_asks_no_dns_server() -> None:
    def fail(name: str) -> Sequence[SrvRecord]:
        raise AssertionError(name)

    parse(["--discovery-srv=example.com"], {}, Machine(has_data=lambda config: True, srv_records=fail))


def test_a_member_waits_for_its_own_name_and_not_for_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    failures = ["b.example.com"] * 3

    def resolve(host: str) -> list[str]:
        if host in ("a.example.com", "c.example.com") or (host in failures and failures.pop()):
            raise DnsError(f"DNS has not answered for {host}")
        return [ADDRESSES.get(host, host)]

    monkeypatch.setattr("etcdpy.server.config.srv_records.TWINS_SECONDS", 0)
    flags = ["--name=infra2", "--discovery-srv=example.com", "--initial-advertise-peer-urls=http://10.0.0.2:2380"]
    config = parse(flags, {}, Machine(srv_records=lambda name: RECORDS * (name == PLAIN), resolve=resolve))
    assert (config.initial_cluster["infra2"], len(config.initial_cluster)) == (("http://b.example.com:2380",), 3)


def test_a_stale_record_does_not_hide_that_the_own_record_is_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    def resolve(host: str) -> list[str]:
        if host == "c.example.com":
            raise DnsError(f"DNS has not answered for {host}")
        return [ADDRESSES.get(host, host)]

    monkeypatch.setattr("etcdpy.base.names.urls.PATIENCE_SECONDS", 0)
    flags = ["--discovery-srv=example.com", "--initial-advertise-peer-urls=http://10.0.0.9:2380"]
    with pytest.raises(DnsError, match=r"--initial-advertise-peer-urls is http://10\.0\.0\.9:2380.*c\.example\.com"):
        parse(flags, {}, Machine(srv_records=lambda name: RECORDS * (name == PLAIN), resolve=resolve))
