"""A full disk: writes fail with a clear error, reads go on, and all is well once there is room, without a restart."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.cluster import Answer, Cluster, Member, eventually
from tests.support.loop_disk import LoopDisk, filled, loop_disks, why_impossible

pytestmark = pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))

MEBIBYTES = 24
VALUE = "v" * 100_000
BEFORE = "/before"
"""A key that is written while there is space."""

NO_SPACE = {"errorCode": 300, "message": "Raft Internal Error", "cause": "etcdserver: no space left on device"}


def write_until_refused(member: Member) -> tuple[list[str], Answer]:
    """The keys that were acknowledged, and the refusal. The first write may be refused already: the log may have had no
    time to reserve space ahead."""
    acknowledged: list[str] = []
    for i in range(1000):
        answer = member.put(f"/k/{i}", value=VALUE)
        if answer.status != 201:
            return acknowledged, answer
        acknowledged.append(f"/k/{i}")
    raise AssertionError("the disk never gets full")


def assert_all_there(member: Member, keys: list[str], **parameters: str) -> None:
    for key in keys:
        assert member.get(key, **parameters).node["value"] == VALUE, key


@pytest.fixture
def alone() -> Iterator[tuple[Member, LoopDisk]]:
    with (
        Cluster(1, start=False) as cluster,
        loop_disks([cluster.members[0].data_dir], MEBIBYTES) as disks,
    ):
        try:
            cluster.start()
            assert cluster.members[0].put(BEFORE, value=VALUE).status == 201
            yield cluster.members[0], disks[0]
        finally:
            cluster.kill()


def test_on_a_full_disk_writes_are_refused_until_there_is_space(alone: tuple[Member, LoopDisk]) -> None:
    member, disk = alone
    with filled(disk):
        acknowledged, refusal = write_until_refused(member)
        assert refusal.status == 500
        assert {name: refusal.json[name] for name in NO_SPACE} == NO_SPACE
        assert_all_there(member, [BEFORE, *acknowledged])
        assert_all_there(member, [BEFORE], quorum="true")
        refusal = member.put("/k/refused", value="x")
        assert (refusal.status, refusal.json["cause"]) == (500, NO_SPACE["cause"]), "it must not wait for a timeout"
    eventually(lambda: member.put("/after", value="x").status in (200, 201), "write once there is room")
    assert member.get("/k/refused").status == 404
    assert "disk full" in member.log_text
    assert "the disk has free space again" in member.log_text
    member.kill()
    member.restart()
    assert_all_there(member, [BEFORE, *acknowledged], quorum="true")
    assert member.get("/after").node["value"] == "x"


def test_a_member_with_a_full_disk_starts_and_serves_reads(alone: tuple[Member, LoopDisk]) -> None:
    member, disk = alone
    with filled(disk):
        acknowledged, _ = write_until_refused(member)
        member.kill()
        member.start()
        eventually(lambda: member.is_running and serves(member, BEFORE), "answer")
        assert_all_there(member, [BEFORE, *acknowledged])
    eventually(lambda: member.put("/after", value="x").status in (200, 201), "write once there is room")


def serves(member: Member, key: str) -> bool:
    try:
        return member.get(key).status == 200
    except OSError:
        return False


def test_a_follower_with_a_full_disk_does_not_affect_the_others() -> None:
    with (
        Cluster(flags=["--election-timeout=5000"], start=False) as cluster,
        loop_disks([member.data_dir for member in cluster.members], 64) as disks,
    ):
        try:
            cluster.start()
            follower_is_full(cluster, disks)
        finally:
            cluster.kill()


def follower_is_full(cluster: Cluster, disks: list[LoopDisk]) -> None:
    leader, follower = cluster.leader, cluster.followers[0]
    disk = disks[cluster.members.index(follower)]
    assert follower.put(BEFORE, value=VALUE).status == 201
    with filled(disk):
        for i in range(70):  # 7 MB, more than was made ready ahead
            assert leader.put(f"/k/{i}", value=VALUE).status == 201
        eventually(lambda: "disk full" in follower.log_text, "full disk in the log")
        assert follower.get(BEFORE).status == 200
        assert follower.is_running
        assert cluster.leader is leader
    keys = [f"/k/{i}" for i in range(70)]
    eventually(lambda: follower.get(keys[-1]).status == 200, "follower that has caught up")
    assert_all_there(follower, keys)
    assert follower.put("/after", value="x").status == 201
