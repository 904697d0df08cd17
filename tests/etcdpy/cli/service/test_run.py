"""`etcdpyctl service run`, with real processes and a real cluster."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from etcdpy.cli.more import commands
from etcdpy.client import Client
from etcdpy.registry import Discovery, Instance
from etcdpy.testing.ports import reserved_ports
from tests.support.cluster import eventually
from tests.support.forking import ETCDPYCTL, Forked
from tests.support.ports import free_port

SERVER = """
import socket, sys
kinds = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}
opened = []
for line in sys.stdin:
    kind, host, port = line.split()
    one = socket.socket(type=kinds[kind])
    one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    one.bind((host, int(port)))
    if kind == "tcp":
        one.listen()
    opened.append(one)
    print(one.getsockname()[1], flush=True)
sys.exit(7)
"""
"""Opens the ports that it reads, and ends together with its input."""

Registered = Callable[[], dict[str, Instance]]


@pytest.fixture
def registered(etcd: Client) -> Iterator[Registered]:
    """All instances, by the name of their service. No test has two of the same service."""
    with Discovery(etcd) as discovery:
        yield lambda: {one.name: one for one in discovery.instances(all=True)}


def run(*words: str) -> Result:
    return CliRunner().invoke(commands, ["service", *words])


class Server:
    """`service run` with a process that opens ports on demand."""

    def __init__(self, *flags: str, command: Sequence[str] = ()) -> None:
        words = [ETCDPYCTL, "service", "run", *flags, "--", *command, sys.executable, "-S", "-c", SERVER]
        self.process = Forked(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def open(self, kind: str = "tcp", host: str = "0.0.0.0", port: int = 0) -> int:
        """Returns the number of the port."""
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        print(kind, host, port, file=self.process.stdin, flush=True)
        return int(self.process.stdout.readline())

    def end(self) -> str:
        """Returns everything from stderr."""
        return str(self.process.communicate(timeout=20)[1])

    def __enter__(self) -> Server:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        self.process.communicate()


def test_a_process_is_registered_while_it_listens(registered: Registered) -> None:
    with Server("web", "--tag", "v2") as server:
        port = server.open()
        web = eventually(lambda: registered().get("web"), "instance")
        assert (web.port, web.health, web.tags) == (port, "passing", ["v2"])
        assert server.end() == ""
        eventually(lambda: not registered(), "removed entry", seconds=1)
    assert server.process.returncode == 7


def test_further_ports_have_their_number_in_the_name(registered: Registered) -> None:
    with Server("web", "--check", "exec:false") as server:
        first = server.open()
        eventually(lambda: "web" in registered(), "first port")
        second = server.open("udp", port=server.open())
        eventually(lambda: len(registered()) == 2, "second port")
        assert {name: one.port for name, one in registered().items()} == {"web": first, f"web-{second}": second}
        assert registered()["web"].health == "critical"
        assert registered()[f"web-{second}"].health == "passing", "the check is for the first port"


def test_a_datagram_port(registered: Registered) -> None:
    with Server("log") as server:
        port = server.open("udp", port=free_port())
        log = eventually(lambda: registered().get("log"), "instance")
        assert (log.port, log.protocol, log.health) == (port, "udp", "passing")


def test_the_check_of_a_protocol_is_for_its_ports(registered: Registered) -> None:
    with Server("dns", "--check", "udp") as server:
        server.open("tcp")
        port = server.open("udp", port=free_port())
        dns = eventually(lambda: registered().get("dns"), "instance")
        assert (dns.port, dns.protocol, dns.health) == (port, "udp", "passing")


def test_a_port_that_other_hosts_cannot_reach(registered: Registered) -> None:
    with Server("web") as server:
        port = server.open(host="127.0.0.1")
        web = eventually(lambda: registered().get("web"), "instance")
        assert not web.address.startswith("127.")
        assert web.health == "critical"
        assert f"web listens only on 127.0.0.1:{port}" in server.end()


def test_given_ports_are_registered_before_they_open(registered: Registered) -> None:
    with (
        reserved_ports(2) as (port, other),
        Server("web", "--port", str(port), "--port", f"{other}/udp", "--address", "127.0.0.1") as server,
    ):
        eventually(lambda: len(registered()) == 2, "both ports")
        web = registered()["web"]
        assert (web.address, web.port, web.health) == ("127.0.0.1", port, "critical")
        assert registered()[f"web-{other}"].protocol == "udp"
        server.open(port=port)
        eventually(lambda: registered()["web"].health == "passing", "passed check")


def test_a_stopped_process_is_removed(registered: Registered) -> None:
    with Server("web") as server:
        server.open()
        eventually(lambda: "web" in registered(), "instance")
        server.process.send_signal(signal.SIGTERM)
        assert server.process.wait(20) == 128 + signal.SIGTERM
        eventually(lambda: not registered(), "removed entry", seconds=1)


def test_a_process_that_is_told_to_end_gets_no_new_clients(registered: Registered) -> None:
    """It may still need its time for the present ones."""
    with Server("web", command=["sh", "-c", "trap '' TERM; exec \"$@\"", "sh"]) as server:
        server.open()
        eventually(lambda: "web" in registered(), "instance")
        server.process.send_signal(signal.SIGTERM)
        eventually(lambda: not registered(), "removed entry")
        assert server.process.poll() is None


def test_a_process_needs_no_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    with reserved_ports(1) as (port,):
        monkeypatch.setenv("ETCDCTL_ENDPOINTS", f"http://127.0.0.1:{port}")
        with Server("web") as server:
            server.open()
            assert "not up to date in the registry" in server.process.stderr.readline()  # type: ignore[union-attr]
            server.end()
        assert server.process.returncode == 7


def test_a_process_runs_also_if_its_entry_is_refused(etcd: Client) -> None:
    etcd.set("/services", "a file instead of a directory")
    with Server("web") as server:
        server.open()
        assert "/services" in server.process.stderr.readline()  # type: ignore[union-attr]
        assert server.end() == ""
    assert server.process.returncode == 7


def test_a_mistake_is_found_before_the_process_starts(etcd: Client, tmp_path: Path) -> None:
    for flags in (["--check", "ping"], ["--port", "0"], ["--ttl", "60"], ["--address", "a b"], ["--id", "a/b"]):
        ended = run("run", "web", *flags, "--", "touch", str(tmp_path / "started"))
        assert ended.exit_code in (1, 2)
        assert flags[1] in ended.stderr
    assert list(tmp_path.iterdir()) == []


def test_exit_codes(etcd: Client) -> None:
    for command, code in (["no-such-program"], 127), (["sh", "-c", "kill -9 $$"], 137):
        assert Forked([ETCDPYCTL, "service", "run", "a", *command]).wait(30) == code
