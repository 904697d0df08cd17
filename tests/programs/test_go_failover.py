"""etcd's Go client and etcdctl, with a restarted member that can't serve yet."""

import json
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.cluster import clean_environment, eventually
from tests.support.metrics import scrape, total
from tests.support.programs import program
from tests.support.unready import PASSWORD, restart_cut_off, secured_cluster, start_unready


@pytest.fixture(scope="module")
def go_clients(tmp_path_factory):
    """Built in etcdctl's module, whose packages are compiled already."""
    module, built = Path(program("etcdctl", "3.7.5")).parent, tmp_path_factory.mktemp("go") / "clients"
    source = Path(__file__).with_name("go_failover") / "main.go"
    subprocess.run([program("go"), "build", "-ldflags=-s -w", "-o", built, source], cwd=module, check=True)
    return built


def flags_for(cluster, security, *members):
    flags = ["--endpoints=" + ",".join(one.endpoint for one in members or cluster.members)]
    if cluster.ca:
        flags.append(f"--cacert={cluster.ca}")
    if "auth" in security:
        flags.append(f"--user=root:{PASSWORD}")
    return flags


def run(*command):
    done = subprocess.run(command, env=clean_environment(), capture_output=True, text=True, timeout=90, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def refusals(member):
    return total(scrape(member), "etcdpy_client_refusals_total", reason="startup")


@pytest.mark.parametrize("security", ["plain", "tls", "auth", "tls auth"])
def test_go_clients_lose_nothing_to_a_member_that_is_cut_off(go_clients, security):
    with secured_cluster(security) as cluster:
        member = restart_cut_off(cluster)
        flags, etcdctl = flags_for(cluster, security), program("etcdctl", "3.7.5")
        if "auth" in security:  # a user that the member doesn't know
            run(etcdctl, *flags, "user", "add", "new:secret")
            run(etcdctl, *flags, "user", "grant-role", "new", "root")
            flags.append("--user=new:secret")
        report = json.loads(run(go_clients, *flags))
        assert report["failures"] == {}
        assert refusals(member)
        assert [run(etcdctl, *flags, "put", "k", "v") for _ in range(8)] == ["OK\n"] * 8


@pytest.mark.parametrize("security", ["plain", "tls auth"])
@pytest.mark.usefixtures("needs_toxiproxy")
def test_go_clients_lose_nothing_to_a_member_that_catches_up_slowly(go_clients, security):
    with secured_cluster(security, toxiproxy=True) as cluster:
        member = cluster.followers[0]
        member.kill()
        with cluster.client_v3(username="root", password=PASSWORD) as etcd:
            for _ in range(50):
                etcd.put("missed", os.urandom(200_000))

        async def throttle(toxiproxy):
            for name, proxy in (await toxiproxy.proxies()).items():
                if name.endswith(f"-{member.name}"):
                    await proxy.add("bandwidth", stream="upstream", rate=200)

        cluster.network.run(throttle)
        start_unready(member)
        eventually(lambda: member.ask("/v2/members/leader"), "contact with the leader")
        report = json.loads(run(go_clients, *flags_for(cluster, security)))
        assert report["failures"] == {}
        assert refusals(member)


@pytest.mark.parametrize(("security", "version"), [("plain", "3.7.5"), ("tls auth", "3.7.5"), ("auth", "3.5.36")])
def test_a_restarted_last_survivor_serves_its_operator_while_a_watch_and_a_put_wait(tmp_path, security, version):
    etcdctl, output = [program("etcdctl", version)], tmp_path / "output"
    with secured_cluster(security) as cluster, output.open("w") as file, ExitStack() as stack:
        member = cluster.members[0]
        etcdctl += flags_for(cluster, security, member)

        def begin(*arguments):
            process = subprocess.Popen([*etcdctl, *arguments], stdout=file, env=clean_environment())
            stack.callback(stack.enter_context(process).kill)
            return process

        begin("watch", "w")
        eventually(lambda: total(scrape(member), "etcd_debugging_mvcc_watcher_total"), "watch")
        cluster.kill()
        start_unready(member)
        assert member.endpoint in run(*etcdctl, "endpoint", "status")
        put = begin("--command-timeout=60s", "put", "w", "after the restart")
        assert "Snapshot saved" in run(*etcdctl, "snapshot", "save", tmp_path / "snapshot")
        eventually(lambda: "requests are refused until" in member.log_text, "end of the grace period")
        assert member.endpoint in run(*etcdctl, "endpoint", "status")
        cluster.start()
        assert put.wait(30) == 0
        eventually(lambda: output.read_text().count("after the restart") == 1, "event")
