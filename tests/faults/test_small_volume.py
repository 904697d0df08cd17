"""A member's files stay in proportion to its store, and a volume that fills never ends its writes for good."""

import contextlib
import os
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from etcdpy.client import EtcdError
from etcdpy.client.v3 import Client
from tests.faults.test_rolling_upgrade import ROOT, previous, use  # noqa: F401
from tests.support.cluster import Cluster, eventually
from tests.support.loop_disk import filled, loop_disks, why_impossible
from tests.support.v3 import call

pytestmark = pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))

VALUE = os.urandom(128 << 10)
PER_MIB = 8
NOBODY = 65534


@contextlib.contextmanager
def on_volumes(mebibytes, members=1, flags=()):
    with (
        Cluster(members, flags=flags, start=False) as cluster,
        loop_disks([member.data_dir for member in cluster.members], mebibytes) as disks,
    ):
        try:
            yield cluster, disks
        finally:
            cluster.kill()


def compact(member):
    call(member, "kv/compaction", {"revision": call(member, "kv/range", {"key": "k"})["header"]["revision"]})


def rewrite(member, store_mib, written_mib):
    """Compacts after each 2 MiB."""
    with Client(member.endpoint) as etcd, ThreadPoolExecutor(4) as pool:
        for first in range(0, written_mib * PER_MIB, 16):
            keys = [f"k{number % (store_mib * PER_MIB):04}" for number in range(first, first + 16)]
            list(pool.map(lambda key: etcd.put(key, VALUE), keys))
            compact(member)


def count(member):
    return int(call(member, "kv/range", {"key": "k", "range_end": "l", "count_only": True}).get("count", 0))


def mib_in(directory):
    while True:
        with contextlib.suppress(FileNotFoundError):  # the member has renamed or deleted a file meanwhile
            return sum(file.stat().st_size for file in directory.rglob("*")) / (1 << 20)


def is_healthy(member):
    return member.request("GET", "/health").status == 200


@pytest.mark.parametrize(("members", "flags"), [(3, []), (1, ["--max-snapshots=0", "--snapshot-count=50"])])
def test_a_constant_store_is_rewritten_for_ever(members, flags):
    with on_volumes(80, members, flags) as (cluster, _):
        cluster.start()
        rewrite(cluster.leader, 10, 100)
        cluster.kill()
        cluster.start()
        assert {count(member) for member in cluster.members} == {10 * PER_MIB}


def test_a_store_grows_beyond_the_volume_of_its_log():
    with Cluster(1, start=False) as cluster, loop_disks([cluster.directory / "wal"], 80):
        (member,) = cluster.members
        member.command.append(f"--wal-dir={cluster.directory}/wal")
        try:
            cluster.start()
            rewrite(member, 90, 90)
            assert count(member) == 90 * PER_MIB
        finally:
            cluster.kill()


@pytest.mark.parametrize("release", ["0.4.0"])
def test_a_directory_that_the_last_release_has_filled_recovers(previous):  # noqa: F811
    with on_volumes(80, flags=["--snapshot-count=60"]) as (cluster, _):
        (member,) = cluster.members
        use(member, previous)
        cluster.start()
        with pytest.raises(Exception, match="no space"):
            rewrite(member, 10, 160)
        member.kill()
        use(member, ROOT)
        cluster.start()
        assert count(member) == 10 * PER_MIB
        eventually(lambda: is_healthy(member) and mib_in(member.data_dir) < 45, "free space")
        rewrite(member, 10, 80)


def test_a_store_that_outgrows_its_volume_can_still_be_shrunk():
    with on_volumes(64) as (cluster, _):
        cluster.start()
        (member,) = cluster.members
        lease = call(member, "lease/grant", {"TTL": 600})["ID"]
        with pytest.raises(EtcdError, match="no space"):
            rewrite(member, 100, 100)
        eventually(lambda: "snapshot failed" in member.log_text, "the last attempt")
        eventually(lambda: member.request("DELETE", "/v2/keys/none").status == 404, "room for deletions")
        assert call(member, "lease/keepalive", {"ID": lease})["result"]["TTL"] == "600"
        call(member, "kv/deleterange", {"key": f"k{count(member) // 2:04}", "range_end": "l"})
        compact(member)
        eventually(lambda: "checkpoint made" in member.log_text and is_healthy(member), "free space")
        rewrite(member, 2, 2)


def test_defragment_frees_the_space_of_deleted_keys():
    with Cluster(1, flags=["--snapshot-count=100"]) as cluster:
        (member,) = cluster.members
        rewrite(member, 30, 30)
        call(member, "kv/deleterange", {"key": "k0001", "range_end": "l"})
        compact(member)
        call(member, "maintenance/defragment", {})
        assert mib_in(member.data_dir) < 10
        member.kill()
        cluster.start()
        assert count(member) == 1


@pytest.mark.parametrize(("flags", "kept"), [([], 2), (["--max-snapshots=5"], 5)])
def test_the_number_of_snapshots_is_followed_while_there_is_room(flags, kept):
    with Cluster(1, flags=["--snapshot-count=20", *flags]) as cluster:
        (member,) = cluster.members
        while member.log_text.count("snapshot made") < 8:
            rewrite(member, 10, 10)
        eventually(lambda: len(list(member.data_dir.glob("member/snap/0*.snap"))) == kept, "the snapshots")


def test_a_leader_with_a_full_disk_hands_over_and_stays_a_follower_unless_all_are_full():
    """The full member waits longer than the others before it stands. A busy machine must not use up the difference."""
    with on_volumes(64, 3, ["--election-timeout=2000"]) as (cluster, disks):
        cluster.start()
        full = cluster.leader
        lease = call(full, "lease/grant", {"TTL": 600})["ID"]
        with filled(disks[cluster.members.index(full)]):
            eventually(lambda: cluster.leader is not full, "a handover")
            eventually(lambda: all(one.ask("/health?exclude=NOSPACE") for one in cluster.members), "leader for all")
            assert [is_healthy(member) for member in cluster.members] == [one is not full for one in cluster.members]
            assert re.search("DISK FULL.*no space", full.request("GET", "/health").json["reason"])
            assert full.request("GET", "/health?exclude=NOSPACE").status == 200
            for member in cluster.members:
                assert call(member, "lease/keepalive", {"ID": lease})["result"]["TTL"] == "600"
            for end in ("kill", "stop"):
                leader = cluster.leader
                getattr(leader, end)()
                assert cluster.leader is not full
                leader.restart()
            others = [disk for disk in disks if disk.mount_point != full.data_dir]
            with filled(others[0]), filled(others[1]):
                eventually(lambda: not any(map(is_healthy, cluster.members)), "full disks")
                cluster.leader.kill()
                assert count(cluster.leader) == 0
        eventually(lambda: is_healthy(full) and "has free space again" in full.log_text, "free space")
        assert full.log_text.count("disk full:") == full.log_text.count("has free space again") == 1


def test_a_leader_with_room_leaves_the_last_space_of_a_full_majority_to_deletions():
    with on_volumes(64, 3) as (cluster, disks):
        cluster.start()
        leader, followers = cluster.leader, cluster.followers
        first, second = (disk for disk in disks if disk.mount_point != leader.data_dir)
        with filled(first), filled(second), Client(leader.endpoint) as etcd:
            eventually(lambda: not any(map(is_healthy, followers)), "full disks")
            eventually(lambda: leader.request("PUT", "/v2/keys/a?value=1").status == 500, "refusal")
            with pytest.raises(EtcdError, match="no space"):
                etcd.put("k", VALUE)
            assert "header" in call(leader, "kv/deleterange", {"key": "k"})
            assert re.search("DISK FULL.*no space.*members", leader.request("GET", "/health").json["reason"])
            assert b"\netcdpy_disk_full 1" in leader.request("GET", "/metrics").body
            assert "no space" in call(leader, "maintenance/status", {})["errors"][0]
            eventually(lambda: "disk full on other members" in leader.log_text, "the reason in the log")
            assert {member.request("GET", "/readyz").status for member in cluster.members} == {200}
        eventually(lambda: leader.request("PUT", "/v2/keys/a?value=1").status < 300, "a write")
        eventually(lambda: is_healthy(leader) and "writes are accepted" in leader.log_text, "the end of the refusals")


def test_root_in_a_user_namespace_does_not_count_on_the_reserve_of_the_hosts_root():
    rootless = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", "unshare", "--map-root-user"]
    if subprocess.run([*rootless, sys.executable, "-c", "import etcdpy.server.member"], capture_output=True).returncode:
        pytest.skip("an ordinary user can't run this checkout in a user namespace")
    with on_volumes(256) as (cluster, (disk,)):
        (member,) = cluster.members
        disk.unmount()
        subprocess.run(["tune2fs", "-m", "30", disk.mount_point.with_suffix(".img")], capture_output=True, check=True)
        disk.mount()
        with (disk.mount_point / "of-another").open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(disk.mount_point).free - (80 << 20))
        os.chown(disk.mount_point, NOBODY, NOBODY)
        cluster.directory.chmod(0o755)
        member.command[:0] = rootless
        cluster.start()
        rewrite(member, 10, 100)
        assert "checkpoint made" in member.log_text
        assert "disk full" not in member.log_text


def test_a_new_member_runs_on_under_a_limit_that_the_volume_does_not_show(tmp_path):
    (tmp_path / "sitecustomize.py").write_text(
        "import os\nos.statvfs = lambda path: os.statvfs_result([4096, 4096, *[1 << 20] * 6, 0, 255])"
    )
    with on_volumes(80) as (cluster, _):
        (member,) = cluster.members
        member.command[:0] = ["env", f"PYTHONPATH={tmp_path}:{ROOT}"]
        cluster.start()
        rewrite(member, 10, 80)
        assert "free space that this member can't use" in member.log_text


@pytest.mark.parametrize("is_hidden", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_follower_waits_until_the_leaders_snapshot_fits(tmp_path, is_hidden):
    (tmp_path / "sitecustomize.py").write_text(
        "import os\nos.statvfs = lambda path: os.statvfs_result([4096, 4096, *[1 << 20] * 6, 0, 255])" * is_hidden
    )
    with Cluster(3, start=False) as cluster, loop_disks([cluster.members[0].data_dir], 160) as (disk,):
        small, *others = cluster.members
        small.command[:0] = ["env", f"PYTHONPATH={tmp_path}:{ROOT}"]
        try:
            cluster.start()
            small.stop()
            with (disk.mount_point / "of-another").open("wb") as file:
                os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(disk.mount_point).free - (32 << 20))
            rewrite(cluster.leader, 40, 40)
            for member in others:
                call(member, "maintenance/defragment", {})
            small.start()
            eventually(lambda: "bytes are missing" in cluster.leader.log_text, "the reason at the leader")
            for text in (small.request("GET", "/health").json["reason"], str(call(small, "maintenance/status", {}))):
                missing = int(re.search(r"(\d+) bytes are missing", text)[1])
                # A probe can compete with a transfer, and then finds only a part of the 32 MiB.
                assert 4 << 20 < missing < (80 + 32 * is_hidden) << 20
            if not is_hidden:
                assert not re.search("No space left|free space again", small.log_text)
            os.truncate(file.name, max(os.path.getsize(file.name) - missing, 0))
            eventually(lambda: is_healthy(small), "health")
            rewrite(small, 40, 60)
            assert count(small) == 40 * PER_MIB
        finally:
            cluster.kill()
