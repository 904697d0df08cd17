"""A running member whose files are damaged or deleted writes them again from its memory, or exits."""

import shutil

import pytest

from tests.faults.test_rolling_upgrade import metrics
from tests.faults.test_small_volume import PER_MIB, count, rewrite
from tests.jepsen.delays import write_beside_a_hanging_leader
from tests.support.cluster import Cluster, eventually
from tests.support.v3 import call


def flip_a_bit(file, offset):
    with file.open("r+b") as opened:
        opened.seek(offset)
        byte = opened.read(1)[0]
        opened.seek(offset)
        opened.write(bytes([byte ^ 4]))


def newest(member, pattern):
    return max(member.data_dir.glob(f"member/{pattern}"))


@pytest.mark.parametrize("damaged", ["wal/*.wal", "snap/0*.snap"])
def test_a_learner_catches_up_with_a_member_that_has_a_bad_bit(damaged):
    with Cluster(2, start=False) as cluster:
        first, learner = cluster.members
        first.command.append(f"--initial-cluster={first.name}={first.peer_url}")
        first.restart()
        rewrite(first, 26, 26)
        if "snap" in damaged:
            first.restart()
        flip_a_bit(file := newest(first, damaged), 1 << 20)
        call(first, "cluster/member/add", {"peerURLs": [learner.peer_url]})
        learner.command.append("--initial-cluster-state=existing")
        learner.restart()
        eventually(lambda: "etcd_server_is_learner 0" in metrics(learner), "the promotion")
        assert count(learner) == 26 * PER_MIB
        assert "etcdpy_damaged_files_total 1" in metrics(first)
        assert str(file) in first.log_text
        assert first.log_text.count("snapshot not sent") < 5
        assert ".tmp" not in first.log_text + learner.log_text
        cluster.kill()
        cluster.start()
        assert count(first) == 26 * PER_MIB


HARMS = {
    "member": lambda member: shutil.rmtree((member.data_dir / "member").rename(member.data_dir / "gone")),
    "log": lambda member: newest(member, "wal/*.wal").unlink(),
    "snapshot": lambda member: newest(member, "snap/0*.snap").write_bytes(b""),
    "identity": lambda member: newest(member, "identity").unlink(),
}


@pytest.mark.parametrize(("harm", "members"), [("member", 3), *((harm, 1) for harm in HARMS)])
def test_deleted_files_return_with_all_acknowledged_writes(harm, members):
    with Cluster(members) as cluster:
        member = cluster.leader
        member.restart()
        call(member, "kv/put", {"key": "k1"})
        HARMS[harm](member)
        call(member, "kv/put", {"key": "k2"})
        eventually(lambda: "etcdpy_checkpoints_total 1" in metrics(member), "a checkpoint")
        call(member, "kv/put", {"key": "k3"})
        member.kill()
        cluster.start()
        assert count(member) == 3


@pytest.mark.parametrize("harm", [HARMS["member"], lambda member: flip_a_bit(newest(member, "wal/*.wal"), 530)])
def test_a_clean_stop_replaces_what_nobody_has_noticed(harm):
    with Cluster(1) as cluster:
        (member,) = cluster.members
        call(member, "kv/put", {"key": "k1"})
        harm(member)
        member.restart()
        assert count(member) == 1


@pytest.mark.parametrize("replaced", ["", "member"])
def test_a_member_exits_and_spares_a_directory_that_an_operator_has_put_in_place(replaced, tmp_path):
    def content(directory):
        return {file.relative_to(directory): file.read_bytes() for file in directory.rglob("*") if file.is_file()}

    with Cluster(1) as cluster:
        (member,) = cluster.members
        member.stop()
        place = member.data_dir / replaced
        expected = content(shutil.copytree(place, tmp_path / "copy"))
        member.restart()
        member.pause()
        shutil.rmtree(place)
        shutil.copytree(tmp_path / "copy", place)
        member.resume()
        assert member.wait() == 1
        assert "replaced" in member.log_text
        assert content(place) == expected


def test_writes_continue_while_the_disk_of_the_leader_hangs():
    """The scenario ends with a write to a follower, while the disk still hangs."""
    assert write_beside_a_hanging_leader(keys=1000) > 0
