"""Other names go to the host's own resolvers, and never back to this server."""

import asyncio
import re
from pathlib import Path

import dns.message
import pytest

from etcdpy.cli.dns import dns as dns_command
from etcdpy.registry.dns import upstreams
from etcdpy.registry.dns.address import Address
from etcdpy.registry.dns.forwarding import Forwarder
from etcdpy.registry.dns.upstreams import Upstreams
from tests.etcdpy.registry.dns.test_forwarding import forwarded, records
from tests.etcdpy.registry.dns.upstream import found, upstream


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setattr(upstreams, "READ_SECONDS", 0)
    for name in ("RESOLVED", "NETWORK_MANAGER"):
        monkeypatch.setattr(upstreams, name, tmp_path / name)
    return tmp_path / "resolv.conf"


def write(path, servers):
    path.write_text("".join(f"nameserver {one}\n" for one in servers.split()))


@pytest.mark.parametrize(
    ("listen", "named", "resolved", "manager", "expected"),
    [
        ("10.0.0.1", "192.0.2.1 2001:db8::1", "192.0.2.9", "", "192.0.2.1 2001:db8::1"),
        ("10.0.0.1", "10.0.0.1 ::ffff:10.0.0.1 192.0.2.1", "", "", "192.0.2.1"),
        ("127.0.0.1", "0.0.0.0 192.0.2.1", "", "", "192.0.2.1"),
        ("0.0.0.0", "127.0.0.2 192.0.2.1", "", "", "192.0.2.1"),
        ("127.0.0.1:8600", "127.0.0.1", "", "", "127.0.0.1"),
        ("10.0.0.1", "127.0.0.53", "", "", "127.0.0.53"),
        ("10.0.0.1", "127.0.0.53", "192.0.2.1", "", "127.0.0.53 192.0.2.1"),
        ("10.0.0.1", "127.0.0.53", "10.0.0.1 192.0.2.1", "", "192.0.2.1"),
        ("10.0.0.1", "10.0.0.1", "192.0.2.1", "192.0.2.2", "192.0.2.1"),
        ("10.0.0.1", "10.0.0.1", "", "10.0.0.1 192.0.2.2", "192.0.2.2"),
    ],
)
def test_no_server_leads_back(file, listen, named, resolved, manager, expected):
    for path, servers in ((file, named), (upstreams.RESOLVED, resolved), (upstreams.NETWORK_MANAGER, manager)):
        write(path, servers)
    assert [one.host for one in Upstreams([file], [Address.parse(listen)])] == expected.split()


def test_other_lines_are_skipped(file):
    file.write_bytes(b"#nameserver 192.0.2.9\nnameserver\nnameserver x\xff\nsearch a\nnameserver\t192.0.2.1# ours\n")
    assert [*Upstreams([file], [])] == [Address("192.0.2.1", 53)]


def test_queries_follow_the_changes_of_the_file(file, caplog):
    def ask():
        return records(*asyncio.run(forwarded(forwarder, dns.message.make_query("example.org", "A"))))

    own = Address("127.0.0.1", 1)
    write(file, str(own))
    forwarder = Forwarder(Upstreams([file], [own]))
    assert ask() == []
    assert f"{file} names no DNS server but this one" in caplog.text
    for address in ("192.0.2.1", "192.0.2.2"):
        with upstream(lambda query, address=address: [found(query, f"A {address}")]) as other:
            write(file, f"{own} {other.address}")
            assert ask() == [address]
            write(file, str(own))
            assert ask() == [address], "the last servers stay"


@pytest.mark.parametrize("example", ["docker-compose.yml", "systemd/etcdpy.env"])
def test_the_examples_use_the_resolvers_of_the_host(example):
    text = (Path(__file__).parents[4] / "examples" / example).read_text()
    (default,) = re.findall(r"FORWARD(?::-|=)([^}\s]+)", text)
    assert dns_command.make_context("dns", ["--forward", default]).params["forward"] == (upstreams.RESOLV_CONF,)
