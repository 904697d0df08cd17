"""Containers on different hosts find each other by name, and don't find the dead ones.

Each host runs `etcdpyctl registrar`. A third host runs `etcdpyctl dns`, and the containers ask it for names.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import dns.resolver
import pytest

from etcdpy.client import Client
from tests.support.cluster import DEADLINE_SECONDS, Cluster, eventually
from tests.support.docker import Daemon, why_impossible
from tests.support.hosts import Host, Network

pytestmark = [
    pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible())),
    pytest.mark.timeout(300),  # the first test waits for the cluster and the Docker daemons
]

ETCDPYCTL = str(Path(sys.executable).with_name("etcdpyctl"))
NAME = "web.services.internal"
FETCH = f"""
set -- $(nslookup -type=srv {NAME} | awk '/service = / {{ print $(NF - 1), $NF }}')
wget -qO- http://$2:$1/
"""
"""Asks DNS for the port and the host of a service, and fetches its page."""


@pytest.fixture(scope="module")
def members(network: Network) -> Iterator[str]:
    """The addresses of a cluster, separated by commas."""
    with Cluster(3, start=False) as cluster:
        addresses = network.publish(cluster)
        cluster.start()
        yield addresses


@pytest.fixture(scope="module")
def names(network: Network, members: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dns.resolver.Resolver]:
    """Asks the DNS server."""
    with Host("names") as host:
        resolver = dns.resolver.Resolver(configure=False)
        resolver.nameservers = [network.connect(host)]
        resolver.lifetime = DEADLINE_SECONDS
        command = (ETCDPYCTL, "dns", "--listen=0.0.0.0:53", f"--endpoints={members}")
        host.start(*command, log=tmp_path_factory.mktemp("dns") / "log")
        yield resolver


def addresses(names: dns.resolver.Resolver) -> set[str]:
    """Those of the service `web`."""
    try:
        return {record.to_text() for record in names.resolve(NAME)}
    except dns.resolver.NXDOMAIN:
        return set()


@pytest.fixture
def hosts(network: Network, members: str, names: dns.resolver.Resolver, ttl: int) -> Iterator[tuple[Daemon, Daemon]]:
    with Daemon(network, "alpha") as alpha, Daemon(network, "beta") as beta:
        for daemon in (alpha, beta):
            registrar = (ETCDPYCTL, "registrar", "-ttl", str(ttl), f"etcd://{members}/services")
            daemon.host.start(*registrar, log=daemon.directory / "registrar.log")
        alpha.run("client", "sleep", "1000", options=[f"--dns={names.nameservers[0]}"])
        yield alpha, beta
    with Client(f"http://{members.partition(',')[0]}") as etcd:
        etcd.delete("/services", recursive=True)  # entries with a long TTL outlive their hosts


def serve(host: Daemon) -> None:
    """Starts a container of the service `web`. Its page is the name of the host."""
    page = f"echo {host.host.name} >index.html && httpd -f"
    host.run("web", "sh", "-c", page, options=["--publish=80", "--label=SERVICE_NAME=web"])


def fetched(host: Daemon) -> str:
    """The page that the client container gets from the service."""
    command = ["docker", "--host", host.url, "exec", "client", "sh", "-c", FETCH]
    return subprocess.run(command, capture_output=True, text=True).stdout.strip()


@pytest.mark.parametrize("ttl", [600])
def test_a_container_finds_a_service_on_another_host_while_it_runs(
    hosts: tuple[Daemon, Daemon], names: dns.resolver.Resolver
) -> None:
    alpha, beta = hosts
    serve(beta)
    eventually(lambda: fetched(alpha) == "beta", "page of the other host")
    assert addresses(names) == {beta.address}
    beta.docker("kill", "web")
    eventually(lambda: addresses(names) == set(), "end of the name")
    beta.docker("start", "web")
    eventually(lambda: addresses(names) == {beta.address}, "new name")


@pytest.mark.parametrize("ttl", [5])
def test_the_services_of_a_dead_host_expire(hosts: tuple[Daemon, Daemon], names: dns.resolver.Resolver) -> None:
    alpha, beta = hosts
    serve(alpha)
    serve(beta)
    eventually(lambda: addresses(names) == {alpha.address, beta.address}, "addresses of both hosts")
    beta.host.cut_power()
    eventually(lambda: addresses(names) == {alpha.address}, "end of the dead host's address")
    eventually(lambda: fetched(alpha) == "alpha", "page of the living host")
