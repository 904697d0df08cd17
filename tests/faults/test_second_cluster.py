"""Emptied directories, changed flags and rollbacks never silently split a cluster or splice two logs."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

from tests.faults.test_auto_rejoin import wait_for_log
from tests.faults.test_lost_data import wipe
from tests.support.cluster import Cluster, wait_until_joined
from tests.support.v3 import call


def start(*members):
    for member in members:
        member.start()
    for member in members:
        member.wait_until_healthy()


def test_members_of_two_bootstraps_refuse_each_other():
    with Cluster(start=False) as cluster:
        a, b, c = cluster.members
        start(a, c)
        assert a.put("/key", value="first").status == 201
        a.stop()
        wipe(c)
        start(b, c)
        assert b.put("/key", value="second").status == 201
        c.kill()
        a.start()
        for member, value in ((a, "first"), (b, "second")):
            wait_for_log(member, "different histories")
            assert member.request("GET", "/readyz/linearizable_read").status == 503
            assert member.get("/key").node["value"] == value


def test_a_longer_initial_cluster_does_not_bootstrap_beside_the_running_member():
    with Cluster(start=False) as cluster:
        a, b, c = cluster.members
        a.command.append(f"--initial-cluster={a.name}={a.peer_url}")
        start(a)
        b.start()
        c.start()
        for member in (b, c):
            assert member.wait() == 1
            assert "member add" in member.log_text.splitlines()[-1]
        call(a, "cluster/member/add", {"peerURLs": [b.peer_url]})
        b.command.append("--initial-cluster-state=existing")
        start(b)


def test_after_a_rollback_of_all_members_the_advised_recovery_works(tmp_path):
    with Cluster() as cluster:
        a, b, c = cluster.members
        for member in cluster.members:
            member.stop()
            shutil.copytree(member.data_dir, tmp_path / member.name)
            start(member)
            assert member.put(f"/{member.name}", value="1").status == 201
            c.wait_until_healthy()
        for member in cluster.members:
            wipe(member)
            shutil.copytree(tmp_path / member.name, member.data_dir)
        for member in cluster.members:
            member.start()
        for member in (a, b):
            assert member.wait() == 1
            assert "--force-new-cluster" in member.log_text.splitlines()[-1]
        c.stop()
        rebuild = [Path(sys.executable).with_name("etcdpyctl"), "member", "rebuild", f"--endpoints={c.endpoint}"]
        failed = subprocess.run([*rebuild, f"--data-dir={a.data_dir}"], capture_output=True, text=True, check=False)
        assert "--force-new-cluster" in failed.stderr

        c.command.append("--force-new-cluster")
        start(c)
        for member in (a, b):
            wipe(member)
            call(c, "cluster/member/add", {"peerURLs": [member.peer_url]})
            member.command.append("--initial-cluster-state=existing")
            start(member)
            wait_until_joined(member)
            assert member.get(f"/{b.name}", quorum="true").status == 200
