"""Real members with `--auto-rejoin` replace themselves, and nobody else."""

from __future__ import annotations

import json
import random
import shutil
import subprocess
import sys
import time
from base64 import b64encode
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import pytest

from tests.faults.test_lost_data import wipe
from tests.faults.test_small_volume import on_volumes
from tests.support.cluster import Cluster, eventually, reserved_ports, wait_until_joined
from tests.support.loop_disk import filled, why_impossible
from tests.support.v3 import call

FLAGS = ["--auto-rejoin"]


@pytest.fixture
def cluster():
    with Cluster(flags=FLAGS) as three:
        assert three.leader.put("/key", value="1").status == 201
        yield three


def own_id(member):
    return member.ask("/v2/stats/self")["id"]


def ids(member):
    return {each["id"] for each in member.ask("/v2/members")["members"]}


def damage(member):
    member.stop()
    for file in member.data_dir.glob("member/snap/0*.snap"):
        file.write_bytes(b"damaged")


def wait_for_log(member, words):
    eventually(lambda: words in member.log_text, f"{words!r} in the log of {member.name}")


def check_replaced(cluster, member, old_id):
    eventually(lambda: (member.ask("/v2/stats/self") or {"id": old_id})["id"] != old_id, "a new ID")
    wait_until_joined(member)
    for each in (member, *cluster.members):
        each.wait_until_healthy()
    assert member.get("/key", quorum="true").node["value"] == "1"
    assert ids(member) == set(map(own_id, cluster.members))


def test_an_emptied_leader_rejoins_with_tls_and_authentication():
    with Cluster(flags=FLAGS, tls=True) as cluster, cluster.client_v3() as etcd:
        etcd.put("key", "1")
        etcd.call("Auth.UserAdd", name="root", password="secret")
        etcd.call("Auth.RoleAdd", name="root")
        etcd.call("Auth.UserGrantRole", user="root", role="root")
        member = cluster.leader
        etcd.call("Auth.AuthEnable")
        wipe(member)
        member.start()
        wait_until_joined(member)
        next(each for each in cluster.members if each is not member).stop()
        with cluster.client_v3(username="root", password="secret") as root:
            root.put("other", "needs the new member's vote")
            assert root.count("key") == 1
        assert not list(member.data_dir.glob("member.aside*"))


def test_a_stale_copy_rejoins_also_if_its_id_was_replaced_long_ago(cluster, tmp_path):
    member = cluster.followers[0]
    member.stop()
    shutil.copytree(member.data_dir, tmp_path / "copy")
    member.start()
    member.wait_until_healthy()
    for count in (1, 2):
        old_id = own_id(member)
        assert member.put("/later", value="1").status in (200, 201)
        eventually(lambda: member.log_text.rpartition("member started")[2].count("peer connected") >= 2, "both peers")
        wipe(member)
        shutil.copytree(tmp_path / "copy", member.data_dir)
        member.start()
        eventually(lambda count=count: member.log_text.count("this member was replaced") == count, "the replacement")
        check_replaced(cluster, member, old_id)
        assert list(member.data_dir.glob("member.aside-*/wal/*.wal"))
        assert b"etcdpy_auto_rejoins_total 1" in member.request("GET", "/metrics").body


def test_a_stale_copy_rejoins_after_all_members_were_replaced(cluster, tmp_path):
    member = cluster.members[0]
    member.stop()
    shutil.copytree(member.data_dir, tmp_path / "copy")
    member.restart()
    for each in cluster.members:
        old_id = own_id(each)
        wipe(each)
        each.start()
        check_replaced(cluster, each, old_id)
    old_id = own_id(member)
    wipe(member)
    shutil.copytree(tmp_path / "copy", member.data_dir)
    member.start()
    eventually(lambda: member.log_text.count("this member was replaced") == 2, "the replacement")
    check_replaced(cluster, member, old_id)


@pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))
def test_on_a_full_disk_it_keeps_its_id_and_files_until_there_is_room():
    with on_volumes(64, members=3, flags=FLAGS) as (cluster, [disk, *_]):
        cluster.start()
        member, other, _ = cluster.members
        assert member.put("/key", value="1").status == 201
        old_id = own_id(member)
        damage(member)
        with filled(disk):
            member.start()
            wait_for_log(member, "the disk is full")
            assert old_id in ids(other)
            assert not list(member.data_dir.glob("member.aside*"))
        check_replaced(cluster, member, old_id)


def test_a_member_whose_directory_is_deleted_while_it_runs_rejoins(cluster):
    member = cluster.followers[0]
    old_id = own_id(member)
    member.pause()
    shutil.rmtree(member.data_dir)
    member.resume()
    check_replaced(cluster, member, old_id)
    assert member.stop() == 0


def test_without_a_quorum_it_waits_and_keeps_its_files(cluster):
    _, b, c = cluster.members
    old_id = own_id(c)
    b.stop()
    damage(c)
    c.start()
    wait_for_log(c, "have no quorum")
    assert [c.request("GET", path).status for path in ("/livez", "/readyz")] == [200, 503]
    with pytest.raises(ConnectionError):  # python-etcd fails over only after that
        c.get("/key")
    assert c.stop() == 0
    assert not list(c.data_dir.glob("member.aside*"))
    c.start()
    b.start()
    check_replaced(cluster, c, old_id)


def test_two_emptied_members_bootstrap_only_with_the_third(cluster):
    a, b, c = cluster.members
    a.kill()
    for member in (b, c):
        wipe(member)
    for member in (b, c):
        member.start()
    wait_for_log(b, "needs all members present and blank")
    a.start()
    wait_for_log(b, "--force-new-cluster")
    assert not list(cluster.directory.glob(f"{b.name}/member/wal/*"))
    wipe(a)
    a.start()
    for member in cluster.members:
        member.wait_until_healthy()
    assert b.get("/key", quorum="true").status == 404


def test_a_member_that_an_operator_removed_stays_out(cluster):
    member, leader = cluster.followers[0], cluster.leader
    assert leader.request("DELETE", f"/v2/members/{own_id(member)}").status == 204
    assert member.wait() == 0
    wipe(member)
    member.start()
    assert member.wait() == 1
    assert "member add" in member.log_text.splitlines()[-1]
    assert len(ids(leader)) == 2


def test_a_request_evicts_neither_a_running_nor_a_stopped_member(cluster):
    member = cluster.followers[0]
    before, member_id = ids(member), own_id(member)

    def refusal():
        with closing(HTTPConnection(cluster.leader.peer_url.removeprefix("http://"))) as connection:
            connection.request("POST", f"/raft/rejoin?member={member_id}&keep=0")
            return json.load(connection.getresponse())["refusal"]

    assert "still alive" in refusal()
    member.kill()
    eventually(lambda: "cannot verify" in refusal(), "the failed call back")
    assert ids(cluster.leader) == before


def test_the_emptied_founder_of_a_grown_cluster_rejoins(cluster):
    """Its flags list no peer."""
    member = cluster.members[0]
    old_id = own_id(member)
    wipe(member)
    member.command.append(f"--initial-cluster={member.name}={member.peer_url}")
    member.start()
    check_replaced(cluster, member, old_id)


@pytest.mark.parametrize("tls", [False, True])
def test_with_certificates_only_a_configured_peer_can_name_the_cluster_to_join(tls):
    """Any server with a certificate from the same CA can call, and list this member."""
    with Cluster(flags=FLAGS, tls=tls) as cluster, reserved_ports(1) as [port]:
        member = cluster.members[0]
        wipe(member)
        peers = f"{member.name}={member.peer_url},gone={member.peer_url.rpartition(':')[0]}:{port}"
        member.command += [f"--initial-cluster={peers}", "--initial-cluster-state=existing"]
        member.start()
        wait_for_log(member, "add it to --initial-cluster" if tls else "this member was replaced")
        assert ("this member was replaced" in member.log_text) is not tls


def test_the_only_member_exits_with_advice_if_it_is_damaged():
    with Cluster(1, flags=FLAGS) as cluster:
        [member] = cluster.members
        damage(member)
        member.start()
        assert member.wait() == 1
        assert "snapshot restore" in member.log_text.splitlines()[-1]


def test_a_dying_disk_neither_loops_nor_fills_up(cluster):
    member = cluster.members[0]
    for _ in range(3):
        old_id = own_id(member)
        damage(member)
        member.start()
        check_replaced(cluster, member, old_id)
    old_id = own_id(member)
    damage(member)
    member.start()
    wait_for_log(member, "which is the limit")
    assert old_id in ids(cluster.leader)
    assert len(list(member.data_dir.glob("member.aside-*/wal"))) == 2
    for copy in member.data_dir.glob("member.aside-auto-*"):
        shutil.rmtree(copy)
    check_replaced(cluster, member, old_id)


def test_a_founder_that_has_started_a_second_cluster_keeps_its_writes():
    with Cluster(2, flags=FLAGS, start=False) as cluster:
        a, b = cluster.members
        a.command.append(f"--initial-cluster={a.name}={a.peer_url}")
        a.start()
        a.wait_until_healthy()
        call(a, "cluster/member/add", {"peerURLs": [b.peer_url]})
        b.start()
        wait_until_joined(b)
        wait_for_log(a, "lists only this member")
        b.stop()
        wipe(a)
        a.start()
        a.wait_until_healthy()
        assert a.put("/only-here", value="1").status == 201
        b.start()
        assert a.wait() == 1
        assert "the cluster lacks" in a.log_text


def etcdpyctl(*arguments):
    subprocess.run([Path(sys.executable).with_name("etcdpyctl"), *arguments], check=True)


def restore(member, backup):
    wipe(member)
    kept = ("--name=", "--data-dir=", "--initial-cluster=", "--initial-cluster-token=", "--initial-advertise")
    etcdpyctl("snapshot", "restore", backup, *(flag for flag in member.command if flag.startswith(kept)))


def test_a_restore_beside_the_running_cluster_is_not_undone(cluster, tmp_path):
    member = cluster.members[0]
    etcdpyctl("snapshot", "save", f"--endpoints={member.endpoint}", tmp_path / "backup")
    restore(member, tmp_path / "backup")
    for _ in range(2):
        member.start()
        assert member.wait() == 1
    assert "stop all old members" in member.log_text
    assert not list(member.data_dir.glob("member.aside*"))


def test_a_leftover_member_does_not_stop_a_restored_one_whose_id_it_has_removed(cluster, tmp_path):
    a, b, c = cluster.members
    etcdpyctl("snapshot", "save", f"--endpoints={a.endpoint}", tmp_path / "backup")
    old_id = own_id(a)
    wipe(a)
    a.start()
    check_replaced(cluster, a, old_id)
    b.kill()
    restore(a, tmp_path / "backup")
    a.start()
    wait_for_log(a, "the data directories don't belong together")
    c.kill()
    restore(b, tmp_path / "backup")
    b.start()
    a.wait_until_healthy()


def shut_out_guests(member):
    headers = {"Content-Type": "application/json", "Authorization": f"Basic {b64encode(b'root:secret').decode()}"}
    for path, body in (
        ("users/root", {"user": "root", "password": "secret"}),
        ("enable", {}),
        ("roles/guest", {"role": "guest", "revoke": {"kv": {"read": ["/*"]}}}),
    ):
        with closing(member.connection()) as connection:
            connection.request("PUT", f"/v2/auth/{path}", json.dumps(body), headers)
            assert connection.getresponse().status in (200, 201)


def first_status(member, path):
    while True:  # without a pause, to be the first request
        with suppress(ConnectionError, HTTPException):
            return member.request("GET", f"/v2/{path}").status


def test_a_restarted_member_does_not_replay_protected_values_to_a_guest(cluster):
    member, leader = cluster.followers[0], cluster.leader
    member.stop()
    assert leader.put("/secret", value="1").status == 201
    shut_out_guests(leader)
    member.start()
    assert first_status(member, "keys/secret?wait=true&waitIndex=1") in (401, 500)


def test_a_rejoining_member_does_not_replay_protected_values_to_a_guest(cluster):
    member = cluster.members[0]
    shut_out_guests(member)
    for path in ("keys/key?wait=true&waitIndex=1", "auth/users"):
        wipe(member)
        member.start()
        assert first_status(member, path) in (401, 500)
        wait_until_joined(member)
        cluster.start()


@pytest.mark.long
def test_crashes_and_further_wipes_at_any_time_do_not_stop_a_replacement(cluster):
    draw, member = random.Random(1), cluster.members[0]
    for _ in range(10):
        old_id = own_id(member)
        wipe(member)
        member.start()
        for _ in range(3):
            time.sleep(draw.uniform(0, 1))  # the moment of the fault
            victim = draw.choice([member, member, cluster.members[1]])
            victim.kill()
            if victim is member and draw.random() < 0.5:
                shutil.rmtree(member.data_dir, ignore_errors=True)
            victim.start()
        check_replaced(cluster, member, old_id)
