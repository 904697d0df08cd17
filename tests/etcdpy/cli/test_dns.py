"""`etcdpyctl dns`, with a cluster."""

from __future__ import annotations

import contextlib
import itertools
import signal
import socket
import subprocess
from collections.abc import Iterator, Sequence
from unittest.mock import AsyncMock, Mock

import dns.message
import dns.query
import dns.rcode
import pytest
from click.testing import CliRunner

from etcdpy.cli.more import commands
from etcdpy.testing import Cluster
from etcdpy.testing.ports import reserved_ports
from tests.support.cluster import eventually
from tests.support.forking import ETCDPYCTL, Forked, run

SECONDS = 10


class DnsServer:
    def __init__(self, port: int, endpoints: Sequence[str], flags: Sequence[str]) -> None:
        self.port = port
        command = [ETCDPYCTL, "dns", "--endpoints", ",".join(endpoints), "--listen", f"127.0.0.1:{port}", *flags]
        self.process = Forked(command, stderr=subprocess.PIPE, text=True)

    def ask(self, name: str, kind: str = "A") -> set[str] | int | None:
        """The records or the code of an answer. None without an answer."""
        try:
            response = dns.query.tcp(dns.message.make_query(name, kind), "127.0.0.1", SECONDS, self.port)
        except OSError:
            return None
        if response.rcode() != dns.rcode.NOERROR:
            return int(response.rcode())
        return {record.to_text() for found in response.answer for record in found}

    def wait_for(self, name: str, answer: set[str] | int, kind: str = "A") -> None:
        eventually(lambda: self.ask(name, kind) == answer, f"{name} = {answer}")

    def stop(self) -> str:
        """Returns its output."""
        self.process.send_signal(signal.SIGTERM)
        output: str = self.process.communicate(timeout=SECONDS)[1]
        assert self.process.returncode == 0
        return output


@contextlib.contextmanager
def dns_server(endpoints: Sequence[str], *flags: str) -> Iterator[DnsServer]:
    with reserved_ports(1) as (port,):
        server = DnsServer(port, endpoints, flags)
        with server.process:
            try:
                yield server
            finally:
                server.process.kill()


def test_services_are_found_while_the_cluster_is_away() -> None:
    with Cluster() as cluster, cluster.client() as etcd:
        etcd.set("/services/web/1", "10.0.0.1:80")
        etcd.set("/skydns/internal/services/east/web/1", '{"host": "10.0.0.2", "port": 80}')
        with dns_server(cluster.endpoints) as server:
            server.wait_for("web.services.internal", {"10.0.0.1"})
            assert server.ask("east.services.internal") == {"10.0.0.2"}
            etcd.set("/skydns/arpa/in-addr/10/0/0/127", '{"host": "reverse.skydns.local."}')
            server.wait_for("127.0.0.10.in-addr.arpa", {"reverse.skydns.local."}, "PTR")
            etcd.set("/services/web/2", "10.0.0.3:80")
            server.wait_for("web.services.internal", {"10.0.0.1", "10.0.0.3"})
            etcd.delete("/services/web/1")
            server.wait_for("web.services.internal", {"10.0.0.3"})
            cluster.members[0].kill()
            assert server.ask("web.services.internal") == {"10.0.0.3"}
            assert server.ask("gone.services.internal") == dns.rcode.NXDOMAIN
            server.stop()


def test_nothing_is_known_if_the_cluster_is_away_at_the_start() -> None:
    with Cluster() as cluster, cluster.client() as etcd:
        etcd.set("/other/web/1", "10.0.0.1:80")
        cluster.members[0].kill()
        with dns_server(cluster.endpoints, "--domain", "Example.ORG.", "--prefix", "other") as server:
            server.wait_for("web.example.org", dns.rcode.SERVFAIL)
            cluster.members[0].start()
            server.wait_for("web.example.org", {"10.0.0.1"})
            assert "can't follow /other, trying again" in server.stop()


def test_a_user_who_may_read_only_one_directory() -> None:
    with Cluster(flags=["--bcrypt-cost=4"]) as cluster, cluster.client() as etcd:
        etcd.set("/services/web/1", "10.0.0.1:80")
        etcd.users.add("root", "secret")
        etcd.roles.add("dns")
        etcd.roles.grant("dns", "/services*", read=True)
        etcd.users.add("dns", "pass", roles=["dns"])
        etcd.auth.enable()
        with dns_server(cluster.endpoints, "--username", "dns:pass") as server:
            server.wait_for("web.services.internal", {"10.0.0.1"})
            assert server.ask("gone.services.internal") == dns.rcode.NXDOMAIN
        with dns_server(cluster.endpoints, "--username", "dns:wrong") as server:
            assert server.process.stderr is not None
            failed = [line for line in itertools.islice(server.process.stderr, 3) if "can't follow" in line]
            assert len(failed) == 2
            assert server.ask("web.services.internal") == dns.rcode.SERVFAIL


def test_a_port_that_is_in_use() -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        ended = run(ETCDPYCTL, "dns", "--listen", f"127.0.0.1:{port}")
        assert (ended.returncode, ended.stdout) == (1, "")
        assert ended.stderr == f"Error: can't listen on 127.0.0.1:{port}: Address already in use\n"


@pytest.mark.parametrize(
    ("listen", "forward", "is_refused"),
    [
        ("127.0.0.1:53", "127.0.0.1", True),
        ("0.0.0.0:53", "127.0.0.2", True),
        ("127.0.0.1:53", "127.0.0.2", False),
        ("127.0.0.1:8600", "127.0.0.1", False),
    ],
)
def test_it_does_not_forward_to_itself(
    monkeypatch: pytest.MonkeyPatch, listen: str, forward: str, is_refused: bool
) -> None:
    monkeypatch.setattr("etcdpy.cli.dns._run", AsyncMock())
    for name in ("descriptors", "logging"):  # they would change the test's process
        monkeypatch.setattr(f"etcdpy.cli.dns.{name}", Mock())
    done = CliRunner().invoke(commands, f"dns --listen {listen} --forward {forward}", catch_exceptions=False)
    assert (done.exit_code, "address of this server itself" in done.stderr) == (int(is_refused), is_refused)
