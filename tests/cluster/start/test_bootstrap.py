"""A joining member finds its id by its peer URLs."""

from __future__ import annotations

import pytest

from cluster.members.membership import Member, Membership
from cluster.start.bootstrap import CannotJoin, InitialCluster, create_first_member, create_joining_member
from cluster.storage.data_dir import DataDir
from cluster.storage.wal.identity import read_metadata
from cluster.storage.wal.repair import Metadata
from tests.cluster.storage.storage_harness import SNAP_DIR, WAL_DIR
from tests.support.disk import FakeDisk

CLUSTER = Membership(7, [Member(1, "old", ("http://old:1",)), Member(2, "", ("http://a:1", "http://b:1"))])


def join(*peer_urls: str) -> Metadata | None:
    disk, initial = FakeDisk(), InitialCluster("new", {"new": peer_urls}, "")
    create_joining_member(disk, DataDir("/", WAL_DIR, SNAP_DIR, []), initial, CLUSTER, [])
    return read_metadata(disk, WAL_DIR)


def test_the_order_of_the_urls_does_not_matter() -> None:
    assert join("http://b:1", "http://a:1") == Metadata(7, 2)


@pytest.mark.parametrize("peer_urls", [["http://a:1"], ["http://old:1", "http://a:1"], ["http://c:1"]])
def test_a_member_with_other_urls_cannot_join(peer_urls: list[str]) -> None:
    with pytest.raises(CannotJoin):
        join(*peer_urls)


def test_the_order_of_the_urls_in_the_cluster_does_not_matter_either() -> None:
    disk, initial = FakeDisk(), InitialCluster("new", {"new": ("http://a:1", "http://b:1")}, "")
    cluster = Membership(7, [Member(2, "", ("http://b:1", "http://a:1"))])
    create_joining_member(disk, DataDir("/", WAL_DIR, SNAP_DIR, []), initial, cluster, [])
    assert read_metadata(disk, WAL_DIR) == Metadata(7, 2)


def test_each_first_member_gets_the_id_of_its_own_name() -> None:
    urls: dict[str, tuple[str, ...]] = {name: (f"http://{name}:1",) for name in "ab"}
    cluster = Membership.bootstrap(urls, "token")
    for member in cluster.members:
        disk, initial = FakeDisk(), InitialCluster(member.name, urls, "token")
        create_first_member(disk, DataDir("/", WAL_DIR, SNAP_DIR, []), initial, [])
        assert read_metadata(disk, WAL_DIR) == Metadata(cluster.cluster_id, member.id)
