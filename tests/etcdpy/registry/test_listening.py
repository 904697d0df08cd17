"""The ports of a process, and the names under which they are registered."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from etcdpy.registry.listening import Listener, Names, listeners

SERVER = """
import os, socket, sys
def bind(kind, address, family=socket.AF_INET):
    one = socket.socket(family, kind)
    one.bind((address, 0))
    print(one.getsockname()[1], flush=True)
    return one
everywhere, here = bind(socket.SOCK_STREAM, ""), bind(socket.SOCK_STREAM, "127.0.0.1")
everywhere.listen()
here.listen()
not_listening = bind(socket.SOCK_STREAM, "")
client = socket.create_connection(here.getsockname())
datagrams = bind(socket.SOCK_DGRAM, "::1", socket.AF_INET6)
sys.stdin.read()
"""


@pytest.fixture(params=["itself", "a grandchild"])
def server(request: pytest.FixtureRequest) -> Iterator[tuple[int, list[int]]]:
    """A process id, and the ports that the process or its grandchild has opened."""
    command = [sys.executable, "-c", SERVER]
    words = command if request.param == "itself" else [*["sh", "-c", '"$@"; exit', "sh"] * 2, *command]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        yield process.pid, [int(process.stdout.readline()) for _ in range(4)]
        process.communicate()


def test_the_ports_of_a_process_and_its_children(server: tuple[int, list[int]]) -> None:
    pid, (everywhere, here, _, datagrams) = server
    expected = [Listener(everywhere), Listener(here, "tcp", "127.0.0.1"), Listener(datagrams, "udp", "::1")]
    assert listeners(pid) == sorted(expected)


def test_a_port_with_several_addresses_is_listed_once() -> None:
    with socket.socket() as local, socket.socket() as other:
        local.bind(("127.0.0.1", 0))
        other.bind(("127.0.0.2", local.getsockname()[1]))
        local.listen()
        other.listen()
        assert Listener(local.getsockname()[1], "tcp", "127.0.0.1") in listeners(os.getpid())


WEB, METRICS, LATER = Listener(8080), Listener(9090), Listener(80)
LOCAL, DATAGRAMS, DNS = Listener(9229, "tcp", "127.0.0.1"), Listener(40000, "udp"), Listener(53, "udp")


def test_the_first_port_has_the_name_of_the_service_until_the_end() -> None:
    names = Names("web")
    assert names.choose([], 0) == {}
    assert names.choose([METRICS, WEB], 1) == {WEB: "web", METRICS: "web-9090"}
    assert names.choose([METRICS, LATER], 2) == {WEB: "web", METRICS: "web-9090", LATER: "web-80"}
    assert names.choose([], 3) == {WEB: "web"}


def test_both_protocols_of_a_port_belong_to_one_service() -> None:
    assert Names("dns").choose([Listener(53), DNS], 0) == {Listener(53): "dns", DNS: "dns"}


@pytest.mark.parametrize("unlikely", [LOCAL, DATAGRAMS, Listener(9229, "tcp", "fe80::1")])
def test_a_port_that_is_perhaps_not_for_others_counts_only_without_a_better_one(unlikely: Listener) -> None:
    names = Names("web")
    assert names.choose([unlikely], 1) == {}
    assert names.choose([unlikely], 4) == {unlikely: "web"}
    assert names.choose([unlikely, WEB], 11) == {WEB: "web"}


def test_a_port_that_opens_for_more_addresses_keeps_its_name() -> None:
    names = Names("web")
    assert names.choose([Listener(80, "tcp", "10.0.0.1")], 0) == {Listener(80, "tcp", "10.0.0.1"): "web"}
    assert names.choose([Listener(80)], 1) == {Listener(80): "web"}


def test_a_process_may_have_no_port_for_a_long_time() -> None:
    assert Names("web").choose([], 10) == {}


def test_a_tcp_port_is_preferred_to_a_smaller_udp_port() -> None:
    assert Names("web").choose([DNS, WEB], 0) == {WEB: "web", DNS: "web-53"}


def test_a_high_udp_port_counts_if_it_is_also_a_tcp_port() -> None:
    assert Names("web").choose([DATAGRAMS, Listener(40000)], 0).keys() == {DATAGRAMS, Listener(40000)}
    assert Names("web").choose([WEB, DATAGRAMS, Listener(40000)], 0)[DATAGRAMS] == "web-40000"


def test_a_connected_udp_socket_is_no_listener() -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.connect(("127.0.0.1", 9))
        assert Listener(client.getsockname()[1], "udp", "127.0.0.1") not in listeners(os.getpid())


@pytest.mark.parametrize(
    ("addresses", "best"),
    [
        (["127.0.0.1", "192.168.0.1"], "192.168.0.1"),
        (["192.168.0.1", "127.0.0.1"], "192.168.0.1"),
        (["192.168.0.1", "::"], ""),
        (["::ffff:127.0.0.1"], "127.0.0.1"),
    ],
)
def test_a_port_has_the_address_that_suits_most_clients(
    monkeypatch: pytest.MonkeyPatch, addresses: list[str], best: str
) -> None:
    sockets = [
        SimpleNamespace(type=socket.SOCK_DGRAM, laddr=SimpleNamespace(ip=one, port=53), raddr=()) for one in addresses
    ]
    monkeypatch.setattr(psutil.Process, "net_connections", lambda *_: sockets)
    assert listeners(os.getpid()) == [Listener(53, "udp", best)]


def test_a_process_of_another_user_has_no_ports(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise psutil.AccessDenied

    monkeypatch.setattr(psutil.Process, "net_connections", refuse)
    assert listeners(os.getpid()) == []


def test_an_unlikely_port_that_has_got_the_name_keeps_it() -> None:
    names = Names("web")
    names.choose([LOCAL], 10)
    assert names.choose([LOCAL._replace(port=80), LOCAL], 11) == {LOCAL: "web"}


def test_only_udp_ports_in_the_range_for_clients_are_left_out(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (tmp_path / "range").write_text("1000\t2000\n")
    monkeypatch.setattr("etcdpy.registry.system.CLIENT_PORTS_FILE", tmp_path / "range")
    found = [Listener(port, "udp") for port in (999, 1000, 2000, 2001)]
    assert [*Names("web").choose(found, 0).values()] == ["web", "web-2001"]
