"""Real members whose data directories were deleted, or put back from a copy."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from cluster.transport.handshake import STREAM_PATH, UPGRADE, Identity, request_headers
from cluster.transport.introduction import Introduction, as_header
from tests.support.cluster import Cluster, Member, eventually
from tests.support.v3 import call


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster() as three:
        yield three


def wipe(member: Member) -> None:
    member.kill()
    shutil.rmtree(member.data_dir)


def start_and_listen(member: Member) -> None:
    member.start()
    eventually(lambda: not member.is_running or member.ask("/version"), f"port of {member.name}")


def check_refused(member: Member, reason: str = "") -> None:
    assert member.wait() == 1, member.log_text
    last_line = member.log_text.splitlines()[-1]
    assert "etcdpyctl member rebuild" in last_line
    assert reason in last_line


def rebuild(member: Member, other: Member) -> None:
    arguments = [f"--data-dir={member.data_dir}", f"--endpoints={other.endpoint}", f"--name={member.name}"]
    other.wait_until_healthy()
    subprocess.run([Path(sys.executable).with_name("etcdpyctl"), "member", "rebuild", *arguments], check=True)
    member.start()
    member.wait_until_healthy()


def write_without(absent: Member, cluster: Cluster) -> None:
    absent.stop()
    assert next(member for member in cluster.members if member is not absent).put("/key", value="1").status == 201


@pytest.mark.parametrize(
    ("order", "state"),
    [
        ("bca", "new"),
        ("cba", "existing"),
        ("acb", "new"),
        pytest.param("bca", "existing", marks=pytest.mark.long),
        pytest.param("cba", "new", marks=pytest.mark.long),
        pytest.param("acb", "existing", marks=pytest.mark.long),
    ],
)
def test_a_write_survives_the_wiped_disk_of_one_of_its_two_holders(cluster: Cluster, order: str, state: str) -> None:
    members = dict(zip("abc", cluster.members, strict=True))
    a, b, c = cluster.members
    write_without(b, cluster)
    a.kill()
    wipe(c)
    c.command.append(f"--initial-cluster-state={state}")
    for name in order[:2]:
        start_and_listen(members[name])
    check_refused(c)
    members[order[2]].start()
    rebuild(c, a)
    assert [member.get("/key", quorum="true").node["value"] for member in cluster.members] == ["1"] * 3


def test_a_rebuilt_member_that_is_wiped_again_is_refused_and_rebuilt(cluster: Cluster) -> None:
    """Its flags now give the id of a removed member."""
    a, _, c = cluster.members
    for _ in range(2):
        eventually(lambda: all(each["clientURLs"] for each in a.ask("/v2/members")["members"]), "published members")
        wipe(c)
        c.start()
        check_refused(c)
        rebuild(c, a)


@pytest.mark.parametrize("wiped", ["founder", "joiner"])
def test_members_of_a_cluster_that_has_grown_from_one(wiped: str) -> None:
    with Cluster(start=False) as cluster:
        first, second, third = cluster.members
        for count, member in enumerate(cluster.members, 1):
            initial = ",".join(f"{each.name}={each.peer_url}" for each in cluster.members[:count])
            member.command.append(f"--initial-cluster={initial}")
            if member is not first:
                call(first, "cluster/member/add", {"peerURLs": [member.peer_url]})
                member.command.append("--initial-cluster-state=existing")
            member.start()
            member.wait_until_healthy()
            assert member.put("/key", value="1").status in (200, 201)
        victim = first if wiped == "founder" else third
        wipe(victim)
        victim.command.append("--initial-cluster-state=new")
        victim.start()
        check_refused(victim)
        rebuild(victim, second)
        assert victim.get("/key", quorum="true").node["value"] == "1"


@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize("copied", ["stopped", "running"])
def test_an_older_copy_stops(cluster: Cluster, tmp_path: Path, copied: str, role: str) -> None:
    member = cluster.leader if role == "leader" else cluster.followers[0]
    member.stop() if copied == "stopped" else member.pause()
    shutil.copytree(member.data_dir, tmp_path / "copy")
    member.start() if copied == "stopped" else member.resume()
    member.wait_until_healthy()
    for number in range(5):
        assert member.put(f"/{number}", value="1").status == 201
    wipe(member)
    shutil.copytree(tmp_path / "copy", member.data_dir)
    member.start()
    check_refused(member, "older copy")


def test_a_cluster_begins_again_if_all_directories_are_deleted(cluster: Cluster) -> None:
    for member in cluster.members:
        wipe(member)
    cluster.members = cluster.members[:2]
    cluster.start()
    for revision, member in enumerate(cluster.members, 2):
        assert call(member, "kv/put", {"key": "a"})["header"]["revision"] == str(revision)


@pytest.mark.parametrize("stated", ["closed port", "the member itself", "another cluster"])
def test_a_stranger_cannot_stop_a_cluster_of_one(stated: str) -> None:
    with Cluster(1) as cluster, Cluster(1, start=stated == "another cluster") as other:
        [member] = cluster.members
        header = call(member, "kv/put", {"key": "a"})["header"]
        url = member.peer_url if stated == "the member itself" else other.members[0].peer_url
        stranger = Identity(int(header["cluster_id"]), 9, "0.4.0", (url,))
        headers = {
            "Upgrade": UPGRADE,
            **request_headers(stranger, int(header["member_id"])),
            **as_header(Introduction(1, 1, 0, 77, 0, 0)),
        }
        with closing(HTTPConnection(member.peer_url.removeprefix("http://"))) as connection:
            connection.request("GET", STREAM_PATH, headers=headers)
            assert connection.getresponse().status == 404
        eventually(lambda: "claim of lost data ignored" in member.log_text or not member.is_running, "the verdict")
        assert member.is_running
        member.restart()
        assert call(member, "kv/range", {"key": "a"})["count"] == "1"


def test_members_that_are_replaced_one_by_one_with_another_token_found_a_new_cluster(cluster: Cluster) -> None:
    a, b, c = cluster.members
    eventually(lambda: all(each["clientURLs"] for each in a.ask("/v2/members")["members"]), "published members")
    old_id = call(a, "kv/put", {"key": "a"})["header"]["cluster_id"]
    for member in cluster.members:
        wipe(member)
        member.command.append("--initial-cluster-token=another")
        member.start()
        if member is not c:
            eventually(lambda m=member: "another --initial-cluster-token" in m.log_text or not m.is_running, "refusal")
    for member in cluster.members:
        member.wait_until_healthy()
    found = call(b, "kv/range", {"key": "a"})
    assert found["header"]["cluster_id"] != old_id
    assert "kvs" not in found
