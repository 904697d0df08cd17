"""`etcdpyctl member rebuild`: a member whose log is damaged in the middle gets its data from its peers."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.faults.make_data_dir import segments
from tests.support.cluster import Cluster, Member, clean_environment, eventually
from tests.support.v3 import call

KEYS = 40


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster() as started:
        for i in range(KEYS):
            assert started.members[i % 3].put(f"/k/{i}", value=str(i)).status == 201
        yield started


def rebuild(member: Member, others: list[Member], *options: str) -> subprocess.CompletedProcess[str]:
    command = [str(Path(sys.executable).with_name("etcdpyctl")), "member", "rebuild"]
    endpoints = ",".join(other.endpoint for other in others)
    command += ["--data-dir", str(member.data_dir), "--endpoints", endpoints, *options]
    return subprocess.run(command, env=clean_environment(), capture_output=True, text=True, timeout=40, check=False)


def damage_in_the_middle(path: Path) -> int:
    """Turns one bit of a record over. Returns where."""
    data = path.read_bytes()
    offset = data.index(b"/k/20")
    path.write_bytes(data[:offset] + bytes([data[offset] ^ 1]) + data[offset + 1 :])
    return offset


def ids_by_name(member: Member) -> dict[str, str]:
    return {each["name"]: each["id"] for each in member.request("GET", "/v2/members").json["members"]}


def test_a_member_with_a_damaged_log_can_be_rebuilt(cluster: Cluster) -> None:
    victim, *others = cluster.followers[0], cluster.leader, cluster.followers[1]
    before = ids_by_name(others[0])
    victim.kill()
    damaged = segments(victim)[-1]
    damaged_at = damage_in_the_middle(damaged)
    victim.start()
    assert victim.wait() == 1
    refusal = victim.log_text.splitlines()[-1]
    assert str(damaged) in refusal
    assert f"offset {damaged_at // 512 * 512}" in refusal

    done = rebuild(victim, others)
    assert done.returncode == 0, done.stderr
    cluster.start()

    assert all(victim.get(f"/k/{i}", quorum="true").node["value"] == str(i) for i in range(KEYS))
    assert victim.put("/after", value="rebuilt").status == 201
    after = eventually(lambda: ids_by_name(victim) if victim.name in ids_by_name(victim) else None, "published name")
    assert {name: after[name] for name in before if name != victim.name} == {
        name: before[name] for name in before if name != victim.name
    }
    assert after[victim.name] != before[victim.name]
    assert b"/k/" in (victim.data_dir / "member.aside-1" / "wal" / damaged.name).read_bytes()

    # It votes: with it, one of the others can be missed.
    others[0].kill()
    eventually(lambda: victim.put("/without", value="one").status in (200, 201), "write with the rebuilt member's vote")
    others[0].start()
    cluster.start()
    victim.kill()
    cluster.start()
    assert victim.get("/after", quorum="true").node["value"] == "rebuilt"


def test_a_member_without_its_disk_can_be_rebuilt_by_its_name(cluster: Cluster, tmp_path: Path) -> None:
    victim, *others = cluster.leader, *cluster.followers
    victim.kill()
    data_dir = victim.data_dir
    data_dir.rename(tmp_path / "lost")
    data_dir.mkdir()
    assert cluster.leader in others

    nameless = rebuild(victim, others)
    assert nameless.returncode == 1
    assert "with --name" in nameless.stderr
    done = rebuild(victim, others, "--name", victim.name)
    assert done.returncode == 0, done.stderr
    cluster.start()
    assert victim.get("/k/1", quorum="true").node["value"] == "1"


def test_a_running_member_is_not_rebuilt(cluster: Cluster) -> None:
    victim, *others = cluster.members
    done = rebuild(victim, others)
    assert done.returncode == 1
    assert "in use by another process" in done.stderr
    assert victim.name in ids_by_name(victim)


def test_without_a_majority_a_member_is_not_rebuilt(cluster: Cluster) -> None:
    victim, second, third = cluster.members
    before = ids_by_name(second)
    victim.kill()
    third.kill()
    done = rebuild(victim, [second])
    assert done.returncode == 1, done.stdout
    assert "cannot remove member" in done.stderr
    assert segments(victim)[-1].exists()
    cluster.start()
    assert ids_by_name(second) == before
    assert json.loads(victim.get("/k/1", quorum="true").body)["node"]["value"] == "1"


def test_a_learner_stays_a_learner() -> None:
    with Cluster(2, start=False) as cluster:
        voter, learner = cluster.members
        voter.command.append(f"--initial-cluster={voter.name}={voter.peer_url}")
        learner.command.append("--initial-cluster-state=existing")
        voter.start()
        voter.wait_until_healthy()
        call(voter, "cluster/member/add", {"peerURLs": [learner.peer_url], "isLearner": True})

        def started() -> list[dict[str, object]]:
            members = call(voter, "cluster/member/list", {})["members"]
            return [each for each in members if each.get("name") == learner.name]

        learner.start()
        [before] = eventually(started, "the learner")
        learner.stop()
        assert rebuild(learner, [voter]).returncode == 0
        learner.start()
        [after] = eventually(started, "the rebuilt learner")
        assert (after["ID"] != before["ID"], after.get("isLearner")) == (True, True)
