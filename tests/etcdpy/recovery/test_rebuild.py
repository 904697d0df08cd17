"""`etcdpyctl member rebuild`, interrupted at each step and run again."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path

import pytest

from cluster.codec import unpack_value
from cluster.members.membership import Member, Membership
from cluster.start.bootstrap import InitialCluster, create_first_member
from cluster.storage.data_dir import DataDir
from cluster.storage.disk import RealDisk
from cluster.storage.snapshot_format import SnapshotReader
from cluster.storage.wal.identity import read_metadata
from etcdpy.recovery.members_api import ClusterMembers
from etcdpy.recovery.rebuild import CannotRebuild, give_to_owner, rebuild
from etcdpy.server.v2.state_machine import EtcdStateMachine
from etcdpy.server.v2.store.store import Store

URLS = {f"m{i}": (f"http://127.0.0.1:{i}", f"http://127.0.0.2:{i}") for i in range(1, 4)}
INITIAL = InitialCluster("m3", URLS, "token")


class Interrupted(Exception):
    pass


class FakeApi:
    """The members of a cluster. The response to call number `fails_at` gets lost, but the call takes effect."""

    def __init__(self, fails_at: int = -1) -> None:
        known = Membership.bootstrap(URLS, INITIAL.token)
        self.cluster_id = known.cluster_id
        self.known = {member.id: member for member in known.members}
        self.removed: list[int] = []
        self.fails_at = fails_at
        self.calls = 0

    def members(self) -> ClusterMembers:
        known = ClusterMembers(self.cluster_id, list(self.known.values()))
        self._called()
        return known

    def remove(self, member_id: int) -> None:
        if self.known.pop(member_id, None) is not None:
            self.removed.append(member_id)
        self._called()

    def learners(self) -> set[int]:
        return {member.id for member in self.known.values() if member.stays_learner}

    def add(self, peer_urls: Sequence[str], *, is_learner: bool) -> Member:
        assert not any(set(peer_urls) & set(each.peer_urls) for each in self.known.values())
        member = Member(1000 + self.calls, "", tuple(peer_urls), stays_learner=is_learner)
        self.known[member.id] = member
        self._called()
        return member

    def _called(self) -> None:
        self.calls += 1
        if self.calls == self.fails_at:
            raise Interrupted


def id_of(name: str) -> int:
    return next(each.id for each in Membership.bootstrap(URLS, INITIAL.token).members if each.name == name)


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    directory = DataDir.open(str(tmp_path / "m3"))
    create_first_member(RealDisk(), directory, INITIAL, EtcdStateMachine(Store()).dump())
    directory.close()
    return tmp_path / "m3"


def run(data_dir: Path, api: FakeApi, name: str | None = None, tell: Callable[[str], object] = str) -> Member:
    directory = DataDir.open(str(data_dir))
    try:
        return rebuild(RealDisk(), directory, api, name, tell)  # type: ignore[arg-type]
    finally:
        directory.close()


def wal(data_dir: Path) -> Path:
    return data_dir / "member" / "wal"


@pytest.mark.parametrize("fails_at", range(1, 6))
@pytest.mark.parametrize("is_learner", [False, True])
def test_an_interrupted_rebuild_can_be_run_again(data_dir: Path, fails_at: int, is_learner: bool) -> None:
    api, old_id = FakeApi(fails_at), id_of("m3")
    api.known[old_id] = api.known[old_id]._replace(stays_learner=is_learner)
    with pytest.raises(Interrupted):
        run(data_dir, api)
    added = run(data_dir, api)
    metadata = read_metadata(RealDisk(), str(wal(data_dir)))
    assert metadata is not None
    assert (metadata.member_id, metadata.cluster_id) == (added.id, api.cluster_id)
    assert sorted(api.known) == sorted([id_of("m1"), id_of("m2"), added.id])
    assert old_id in api.removed
    assert added.stays_learner == is_learner
    assert added.peer_urls == URLS["m3"]
    assert not (data_dir / "rebuild.json").exists()
    kept = [read_metadata(RealDisk(), str(path / "wal")) for path in data_dir.glob("member.aside-*")]
    assert old_id in [each.member_id for each in kept if each is not None]


def test_a_plan_for_an_earlier_id_is_not_used_again(data_dir: Path) -> None:
    api = FakeApi()
    plan = data_dir / "rebuild.json"
    first = run(data_dir, api)
    plan.write_text('{"member_id": "5", "name": "m3", "peer_urls": ["http://127.0.0.1:9"]}')
    second = run(data_dir, api)
    assert first.id in api.removed
    assert second.peer_urls == URLS["m3"]


def test_a_member_of_another_cluster_is_not_rebuilt(data_dir: Path) -> None:
    api = FakeApi()
    api.cluster_id += 1
    with pytest.raises(CannotRebuild, match="belongs to cluster"):
        run(data_dir, api)
    assert not api.removed
    assert list(wal(data_dir).glob("*.wal"))


def test_the_only_member_of_a_cluster_is_not_rebuilt(data_dir: Path) -> None:
    api = FakeApi()
    api.known = {id_of("m3"): api.known[id_of("m3")]}
    with pytest.raises(CannotRebuild, match="no other member"):
        run(data_dir, api)
    assert not api.removed


def test_a_log_in_a_separate_directory_is_set_aside_there(tmp_path: Path, data_dir: Path) -> None:
    moved = tmp_path / "wal-disk"
    wal(data_dir).rename(moved)
    directory = DataDir.open(str(data_dir), str(moved))
    try:
        added = rebuild(RealDisk(), directory, FakeApi(), None, lambda line: None)  # type: ignore[arg-type]
    finally:
        directory.close()
    assert len(list((moved / "aside-1").glob("*.wal"))) == 1
    metadata = read_metadata(RealDisk(), str(moved))
    assert metadata is not None
    assert metadata.member_id == added.id


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files to others")
def test_the_new_files_belong_to_the_user_of_the_member(data_dir: Path, tmp_path: Path) -> None:
    os.chown(data_dir, 65534, 65533)
    run(data_dir, FakeApi())
    log = wal(data_dir).rename(tmp_path / "wal-disk")
    directory = DataDir.open(str(data_dir), str(log))
    give_to_owner(directory)
    directory.close()
    places = [place for top in (data_dir / "member", log) for place in (top, *top.rglob("*"))]
    places.append(data_dir / "lock")  # on a new disk, root has created it
    assert {(place.stat().st_uid, place.stat().st_gid) for place in places} == {(65534, 65533)}


def test_a_member_that_the_cluster_does_not_know_is_not_rebuilt(data_dir: Path) -> None:
    api = FakeApi()
    del api.known[id_of("m3")]
    with pytest.raises(CannotRebuild, match=f"the cluster has no member {id_of('m3'):x}"):
        run(data_dir, api)


def test_without_its_log_a_member_needs_a_name_that_no_other_has(tmp_path: Path) -> None:
    api = FakeApi()
    api.known[7] = Member(7, "m1", ("http://127.0.0.1:7",))
    with pytest.raises(CannotRebuild, match="identify the member with --name"):
        run(tmp_path, api)
    with pytest.raises(CannotRebuild, match="more than one member named m1"):
        run(tmp_path, api, "m1")
    run(tmp_path, api, "m2")
    assert api.removed == [id_of("m2")]


def test_the_log_identifies_the_member_and_each_step_is_told(data_dir: Path) -> None:
    told: list[str] = []
    run(data_dir, FakeApi(), "m1", told.append)
    assert told == [
        f"member {id_of('m3'):x} m3 removed from the cluster",
        f"old files moved to {data_dir}/member.aside-1",
    ]


def test_the_new_member_begins_without_a_vote(data_dir: Path) -> None:
    added = run(data_dir, FakeApi())
    (snapshot,) = data_dir.glob("member/snap/*.snap")
    known = Membership(0, [])
    known.load(unpack_value(SnapshotReader(RealDisk(), str(snapshot)).header)[0])
    assert [member.id for member in known.members if member.is_learner] == [added.id]


def test_members_with_the_old_id_or_with_one_of_the_urls_are_removed(data_dir: Path) -> None:
    """An operator has changed the members between two runs."""
    api, old_id = FakeApi(fails_at=2), id_of("m3")
    with pytest.raises(Interrupted):
        run(data_dir, api)
    api.known |= {old_id: Member(old_id, "m3", ("http://moved:1",)), 7: Member(7, "", URLS["m3"][1:])}
    told: list[str] = []
    run(data_dir, api, tell=told.append)
    assert api.removed == [old_id, 7]
    assert "member 7 m3 removed from the cluster" in told


@pytest.mark.parametrize("plan", ["{", "{}", "[]"])
def test_a_damaged_plan_is_ignored(data_dir: Path, plan: str) -> None:
    (data_dir / "rebuild.json").write_text(plan)
    assert run(data_dir, FakeApi()).peer_urls == URLS["m3"]


def test_the_end_of_a_rebuild_is_on_disk(data_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    synced = []
    has_plan = (data_dir / "rebuild.json").exists
    monkeypatch.setattr(os, "fsync", lambda handle: synced.append((os.fstat(handle).st_ino, has_plan())))
    run(data_dir, FakeApi())
    assert synced[-1] == (data_dir.stat().st_ino, False)


def test_only_root_gives_files_to_another_user(data_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    if os.geteuid() == 0:
        os.chown(data_dir, 65534, 65534)
    with closing(DataDir.open(str(data_dir))) as directory:
        monkeypatch.setattr(os, "geteuid", lambda: 1000)
        monkeypatch.setattr(os, "chown", lambda *_: pytest.fail("this user may not do that"))
        give_to_owner(directory)
