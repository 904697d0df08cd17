"""What a member serves while it is behind, or alone."""

import json
import re
import subprocess
import sys

import pytest

from tests.support.cluster import Cluster, clean_environment, eventually
from tests.support.grpc_client import GrpcClient, GrpcError
from tests.support.programs import program
from tests.support.v3 import ADMINISTRATOR, call

FLAGS = ["--bcrypt-cost=4"]
PATIENT = "--election-timeout=50000"
"""Requests time out after 105 s."""


def save_with_both_programs(member, folder, *, as_root):
    """The member must be `PATIENT`. Then each has less time than a request needs to time out."""
    ours = [sys.executable, "-c", "from etcdpy.cli.main import main; main()", "--endpoints", member.endpoint]
    theirs = [program("etcdctl", "3.5.36"), "--dial-timeout=200s", "--command-timeout=200s"]
    theirs += ["--endpoints", member.endpoint]
    for name, command, flag in (("ours", ours, "--username"), ("theirs", theirs, "--user")):
        login = [flag, "root:other"] if as_root else []
        arguments = [*command, *login, "snapshot", "save", str(folder / name)]
        subprocess.run(arguments, check=True, timeout=50, env=clean_environment(), capture_output=True)
        assert (folder / name).stat().st_size


def test_a_watch_on_a_member_that_has_just_started_begins_after_all_earlier_writes():
    with Cluster(3) as cluster:
        leader, behind = cluster.leader, cluster.followers[0]
        call(behind, "kv/put", {"key": "a"})
        behind.kill()
        for _ in range(300):
            newest = call(leader, "kv/put", {"key": "a"})["header"]["revision"]
        others = [member for member in cluster.members if member is not behind]
        for member in others:
            member.pause()
        behind.start()
        eventually(lambda: behind.ask("/version"), "open port")
        watch = behind.connection()
        watch.request("POST", "/v3/watch", '{"create_request":{"key":"YQ=="}}')
        started = rb'grpc_server_started_total\{grpc_method="Watch".* 1'
        eventually(lambda: re.search(started, behind.request("GET", "/metrics").body), "the watch at the member")
        for member in others:
            member.resume()
        assert json.loads(watch.getresponse().readline())["result"]["header"]["revision"] == newest
        watch.close()


def test_a_member_that_missed_auth_enable_and_has_no_majority_serves_no_read_but_a_snapshot(tmp_path):
    with Cluster(3, flags=FLAGS) as cluster:
        leader, (behind, other) = cluster.leader, cluster.followers
        call(behind, "kv/put", {"key": "a", "value": "old"})
        behind.kill()
        for step in ADMINISTRATOR:
            call(leader, *step)
        leader.kill()
        other.kill()
        behind.start()
        eventually(lambda: behind.ask("/version"), "open port")
        with GrpcClient(behind.endpoint) as client, pytest.raises(GrpcError, match=r"(?i)deadline exceeded|GOAWAY"):
            client.call("Range", {"key": b"a", "serializable": True}, timeout=3)
        behind.kill()
        behind.command.append(PATIENT)
        behind.start()
        eventually(lambda: behind.ask("/version"), "open port")
        save_with_both_programs(behind, tmp_path, as_root=True)


@pytest.mark.parametrize("has_users", [False, True])
def test_the_last_survivor_gives_a_snapshot_at_once(tmp_path, has_users):
    with Cluster(3, flags=FLAGS) as cluster:
        last = cluster.followers[0]
        last.command.append(PATIENT)
        last.restart()
        for step in (("kv/put", {"key": "a"}), *(ADMINISTRATOR if has_users else ())):
            call(last, *step)
        for other in set(cluster.members) - {last}:
            other.kill()
        save_with_both_programs(last, tmp_path, as_root=has_users)
        assert last.request("POST", "/snapshot").status == (401 if has_users else 200)
