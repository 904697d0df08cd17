"""Docker's daemons up to version 20.10 keep their overlay networks in etcd: `dockerd --cluster-store=etcd://…`."""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from etcdpy.client import KeyNotFound
from tests.support.certificates import Authority
from tests.support.cluster import Cluster, eventually
from tests.support.docker import IMAGE, Daemon, why_impossible
from tests.support.documentation import examples
from tests.support.hosts import Network

NODES = "/docker/nodes"
TTL = 3
CHAPTER = "Docker's own cluster store"
FOR_HTTP, FOR_HTTPS = examples("docs/reference/services/overlay.md", "json", chapter=CHAPTER)


def why_unavailable() -> str | None:
    if reason := why_impossible():
        return reason
    version = subprocess.run(["dockerd", "--version"], capture_output=True, text=True).stdout.split()[2].rstrip(",")
    if int(version.partition(".")[0]) > 20:
        return f"dockerd {version} has no --cluster-store; 20.10 was the last version with it"
    vxlan = ["unshare", "--net", "ip", "link", "add", "type", "vxlan", "id", "1", "dstport", "4789"]
    has_vxlan = subprocess.run(vxlan, capture_output=True).returncode == 0
    return None if has_vxlan else "this kernel has no vxlan, which overlay networks need"


pytestmark = [
    pytest.mark.skipif(why_unavailable() is not None, reason=str(why_unavailable())),
    pytest.mark.timeout(300),  # the first test waits for the cluster and the Docker daemons
]


@pytest.fixture(scope="module")
def cluster(network: Network) -> Iterator[Cluster]:
    with Cluster(3, start=False) as cluster:
        network.publish(cluster)
        cluster.start()
        yield cluster


def configured(network: Network, name: str, configuration: str, cluster: Cluster) -> Daemon:
    """A Docker host with a configuration file from the documentation, but with more frequent heartbeats."""
    daemon = Daemon(network, name)
    members = ",".join(f"{network.gateway}:{member.port}" for member in cluster.members)
    settings = json.loads(configuration.replace("10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379", members))
    heartbeats = {"discovery.heartbeat": "1", "discovery.ttl": str(TTL)}
    settings["cluster-store-opts"] = settings.get("cluster-store-opts", {}) | heartbeats
    file = daemon.directory / "daemon.json"
    file.write_text(json.dumps(settings))
    daemon.flags.append(f"--config-file={file}")
    return daemon


@pytest.fixture(scope="module")
def hosts(network: Network, cluster: Cluster) -> Iterator[tuple[Daemon, Daemon]]:
    """Two hosts with the overlay network `shop`.

    On each, a container stays in it. When the last one leaves, a thread of Docker remains in the network's namespace,
    and any later connection to the cluster may fail with "network is unreachable" (libnetwork issue 1838)."""
    with (
        configured(network, "alpha", FOR_HTTP, cluster) as alpha,
        configured(network, "beta", FOR_HTTP, cluster) as beta,
    ):
        on_first_host, on_second_host = examples("docs/reference/services/overlay.md", "sh", chapter=CHAPTER)
        alpha.host.execute("sh", "-ec", on_first_host)
        serve(beta, "resident")
        assert beta.host.execute("sh", "-ec", on_second_host) == "hello"
        yield alpha, beta


def succeeds(host: Daemon, *command: str) -> bool:
    return subprocess.run(["docker", "--host", host.url, *command], capture_output=True).returncode == 0


def persist(host: Daemon, *command: str) -> None:
    """Repeats a command of Docker until it succeeds, as users must: after a failed connection, Docker tries no other
    member if it was writing."""
    eventually(lambda: succeeds(host, *command), f"success of docker {command}")


def serve(host: Daemon, name: str, network: str = "shop") -> None:
    """Starts a web server whose page is its name."""
    page = f"echo {name} >index.html && httpd -f"
    host.docker("create", f"--name={name}", f"--network={network}", "--stop-signal=KILL", IMAGE, "sh", "-c", page)
    persist(host, "start", name)


def can_fetch(host: Daemon, client: str, server: str) -> bool:
    """Whether the container `client` on this host gets the page of `server`, which it knows by name."""
    return succeeds(host, "exec", client, "sh", "-c", f"wget -qO- http://{server}/ | grep -qx {server}")


def lacks_only_the_mac_address(host: Daemon, client: str, other_host: Daemon, server: str) -> bool:
    """Whether the server works and its name resolves, which is the cluster's part, but ARP gets no answer. The hosts
    tell each other the MAC addresses without the cluster."""
    address = other_host.docker("inspect", "--format={{.NetworkSettings.Networks.shop.IPAddress}}", server).strip()
    seen = host.docker("exec", client, "sh", "-c", f"ping -c1 -W1 {server}; cat /proc/net/arp")
    is_incomplete = any(line.split()[:3] == [address, "0x1", "0x0"] for line in seen.splitlines())
    return can_fetch(other_host, server, server) and f"{server} ({address})" in seen and is_incomplete


def test_containers_on_different_hosts_reach_each_other_by_name(hosts: tuple[Daemon, Daemon]) -> None:
    alpha, beta = hosts
    serve(alpha, "left")
    serve(beta, "right")
    eventually(lambda: can_fetch(beta, "right", "left"), "page of `left` on the other host")
    eventually(lambda: can_fetch(alpha, "left", "right"), "page of `right` on the other host")


def written(cluster: Cluster, directory: str) -> dict[str, int]:
    """The names in a directory, and the index at which each was last written."""
    with cluster.client() as client, contextlib.suppress(KeyNotFound):
        return {node.key.rpartition("/")[2]: node.modified_index for node in client.ls(directory)}
    return {}


def test_a_host_that_dies_loses_its_entry_and_its_names_can_be_taken(
    network: Network, hosts: tuple[Daemon, Daemon], cluster: Cluster
) -> None:
    alpha, _ = hosts
    with configured(network, "gamma", FOR_HTTP, cluster) as gamma:
        entry = f"{gamma.address}:2375"
        first = eventually(lambda: written(cluster, NODES).get(entry), "entry of the host")
        eventually(lambda: written(cluster, NODES).get(entry, 0) > first, "refreshed entry")
        serve(gamma, "moving")
        gamma.host.cut_power()
        eventually(lambda: entry not in written(cluster, NODES), "end of the entry")
    persist(alpha, "network", "disconnect", "--force", "shop", "moving")
    serve(alpha, "moving")


def test_networks_can_be_created_while_the_leader_is_dead(hosts: tuple[Daemon, Daemon], cluster: Cluster) -> None:
    alpha, beta = hosts
    dead = cluster.leader
    dead.kill()
    persist(beta, "network", "create", "--driver=overlay", "--subnet=10.9.0.0/24", "office")
    serve(alpha, "mail", "office")
    serve(beta, "printer", "office")
    eventually(lambda: can_fetch(beta, "printer", "mail"), "page of `mail` on the other host")
    dead.start()
    dead.wait_until_healthy()


@pytest.mark.long
def test_members_restart_one_after_another(hosts: tuple[Daemon, Daemon], cluster: Cluster) -> None:
    alpha, beta = hosts

    def knows(network: str) -> bool:
        return network in beta.docker("network", "ls")

    for number, member in enumerate(cluster.members, 1):
        member.restart()
        persist(alpha, "network", "create", "--driver=overlay", f"--subnet=10.9.{number}.0/24", f"net{number}")
        # `alpha` needs several attempts after a restart, and so may `beta`.
        eventually(partial(knows, f"net{number}"), "network on the other host")


@pytest.mark.long
def test_containers_go_on_without_the_cluster(hosts: tuple[Daemon, Daemon], cluster: Cluster) -> None:
    alpha, beta = hosts
    serve(alpha, "near")
    serve(beta, "far")
    eventually(lambda: can_fetch(beta, "far", "near"), "page of `near` on the other host")
    cluster.kill()
    assert can_fetch(beta, "far", "near")
    beta.stop()
    beta.start()
    assert "shop" not in beta.docker("network", "ls")
    cluster.start()
    eventually(lambda: "shop" in beta.docker("network", "ls"), "network `shop` after the return of the cluster")
    persist(beta, "start", "far")
    try:
        eventually(lambda: can_fetch(beta, "far", "near"), "page of `near` after the return of the cluster")
    except TimeoutError:
        if not lacks_only_the_mac_address(beta, "far", alpha, "near"):
            raise
        pytest.xfail("Docker sometimes doesn't ask other hosts for an address that it lacks (libnetwork issue 1671)")


def test_https_with_a_client_certificate(network: Network, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    server = authority.issue("server", (network.gateway,))
    authority.issue("docker", ())
    files = [f"--cert-file={server.cert_file}", f"--key-file={server.key_file}", f"--trusted-ca-file={authority.path}"]
    (tmp_path / "ca.pem").symlink_to(authority.path)
    configuration = FOR_HTTPS.replace("/etc/docker", str(tmp_path))
    with Cluster(1, flags=[*files, "--client-cert-auth"], start=False) as cluster:
        network.publish(cluster, scheme="https")
        cluster.start()
        with configured(network, "secure", configuration, cluster) as host:
            host.docker("network", "create", "--driver=overlay", "vault")
            eventually(lambda: len(written(cluster, NODES)) == 1, "entry of the host")
            assert len(written(cluster, "/docker/network/v1.0/network")) == 1
