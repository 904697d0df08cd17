"""Agents on simulated hosts: firewalls, NAT, and a cluster of release 0.6.0."""

import json
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.faults.test_agent import SECONDS, Agent
from tests.support.cluster import eventually
from tests.support.hosts import Host, Network, why_no_namespaces
from tests.support.programs import program

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]

RELEASE = "e8e931b4"


@pytest.fixture
def network():
    if reason := why_no_namespaces():
        pytest.skip(reason)
    with Network() as network:
        yield network


@pytest.fixture
def machine(network, tmp_path):
    with ExitStack() as stack:

        def new(name):
            agent = Agent(tmp_path, name, host := Host(name))
            stack.callback(lambda: agent.process and (agent.process.wait(), print(agent.log.read_text())))
            stack.callback(host.cut_power)
            agent.address = network.connect(host, default_route=False)
            return agent

        yield new


def rows_at(agent):
    return {row["name"]: row for row in json.loads(agent.ask("status -w json"))["hosts"]}


def test_status_names_a_blocked_peer_port_and_its_direction(machine):
    first, new, iptables = machine("first").start("--init"), machine("new"), program("iptables")
    rule = ("INPUT", "-i", "eth0", "-p", "tcp", "--dport", "2380", "-j", "DROP")
    for agent in (first, new):
        agent.host.execute(iptables, "-I", *rule)
    new.launch("--join", first.address, token=first.ask("token --member"))
    for source, target in ((new, first), (first, new)):
        cure = f"cut off: open TCP port 2380 from {source.address} to {target.address}"
        eventually(lambda cure=cure: cure in str(rows_at(first).get("new")), cure, SECONDS)
        assert "is ready" not in new.log.read_text()
        target.host.execute(iptables, "-D", *rule)
    new.wait_for("is ready")


def test_hosts_behind_nat_make_a_cluster_without_reaching_their_own_public_addresses(machine, network):
    first, second = machine("first"), machine("second")
    public = {agent: network.new_address() for agent in (first, second)}
    for agent, other in ((first, second), (second, first)):
        rule = ("OUTPUT", "-d", public[other], "-j", "DNAT", "--to-destination", other.address)
        agent.host.execute(program("iptables"), "-t", "nat", "-A", *rule)
    first.start("--init", "--advertise-address", public[first])
    second.start("--join", public[first], "--advertise-address", public[second], token=first.ask("token --member"))
    assert {row["address"]: row["healthy"] for row in rows_at(second).values()} == dict.fromkeys(public.values(), True)


@pytest.mark.parametrize("is_rolling", [True, False])
def test_a_cluster_of_0_6_0_is_upgraded_and_survives_new_addresses_on_all_hosts(machine, network, tmp_path, is_rolling):
    source = subprocess.run([program("git"), "archive", RELEASE], cwd=Path(__file__).parents[2], capture_output=True)
    if source.returncode:
        pytest.skip(f"this clone lacks release 0.6.0 (commit {RELEASE})")
    subprocess.run(["tar", "--extract", "raft", "cluster", "etcdpy"], input=source.stdout, cwd=tmp_path, check=True)
    first, second, third = agents = [machine(name) for name in ("first", "second", "third")]
    first.program = second.program = ["env", f"PYTHONPATH={tmp_path}", sys.executable, "-P", "-m", "etcdpy.cli"]
    token = first.start("--init").ask("token --member")
    for agent in (second, third):
        agent.start("--join", first.address, token=token)
    assert [row["version"] == "0.6.0" for row in rows_at(third).values()] == [True, True, False]
    with first.client() as etcd:
        etcd.set("/a", "1")
    first.program = second.program = third.program
    if is_rolling:
        for agent in (first, second):
            agent.stop()
            agent.start().wait_for("--no-image-names")
        for agent in agents:
            agent.wait_for("agent.internal:2380\n")
    for agent in agents:
        agent.stop()
        agent.address = network.new_address()
        agent.host.execute("sh", "-ec", f"ip address flush dev eth0; ip address add {agent.address}/24 dev eth0")
    began = time.monotonic()
    for agent in agents:
        agent.launch(*(() if agent is first else ("--join", first.address)))
    for agent in agents:
        agent.wait_for("is ready")
    print(f"the cluster is back after {(seconds := time.monotonic() - began):.1f} s")
    with third.client() as etcd:
        assert (etcd.get("/a", quorum=True).value, seconds < 60) == ("1", True)
