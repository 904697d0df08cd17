"""Real members on leftover, swapped, late and unreadable volumes. `tests/sim/volumes.py` has all combinations."""

import shutil
import subprocess
from contextlib import ExitStack, contextmanager
from functools import partial

import pytest

from cluster.members.cluster_version import Version
from etcdpy import __version__
from tests.faults.test_auto_rejoin import FLAGS, check_replaced, own_id, wait_for_log
from tests.faults.test_lost_data import wipe
from tests.faults.test_rolling_upgrade import ROOT, has_cluster_version, previous, use  # noqa: F401  # a fixture
from tests.faults.test_second_cluster import start
from tests.support import hanging_disk, loop_disk
from tests.support.cluster import Cluster, catch_up, eventually

KEYS = 20
long = partial(pytest.param, marks=pytest.mark.long)

FAILING_READS = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
ssize_t pread64(int file, void *into, size_t size, off64_t offset) {
    char link[64], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (!access(getenv("READS_FAIL"), F_OK) && readlink(link, path, sizeof path - 1) > 0 && strstr(path, ".snap")) {
        errno = EIO;
        return -1;
    }
    return ((ssize_t (*)(int, void *, size_t, off64_t))dlsym(RTLD_NEXT, "pread64"))(file, into, size, offset);
}
"""


def write(cluster):
    for number in range(KEYS):
        assert cluster.members[0].put(f"/real/{number}", value="1").status == 201
    assert cluster.members[0].put("/key", value="1").status in (200, 201)
    catch_up(cluster)


def check_keys(*members):
    for member in members:
        member.wait_until_healthy()
        assert len(member.get("/real", quorum="true").node["nodes"]) == KEYS


def put_away(member, label):
    member.kill()
    member.data_dir.rename(f"{member.data_dir}.{label}")


def put_back(member, label):
    member.kill()
    shutil.rmtree(member.data_dir, ignore_errors=True)
    shutil.move(f"{member.data_dir}.{label}", member.data_dir)


def set_aside(cluster):
    return list(cluster.directory.glob("*/member.aside*"))


@contextmanager
def bootstrapped_twice(flags):
    with Cluster(flags=flags) as cluster:
        assert cluster.leader.put("/leftover", value="1").status == 201
        catch_up(cluster)
        cluster.kill()
        for member in cluster.members:
            put_away(member, "leftover")
        cluster.start()
        write(cluster)
        yield cluster


def restart_on_leftovers(*members):
    for member in members:
        put_away(member, "real")
    for member in members:
        put_back(member, "leftover")
        member.start()


@pytest.mark.parametrize("flags", [FLAGS, long([])], ids=["flag", "no flag"])
def test_a_leftover_stays_out_and_the_majority_keeps_serving(flags):
    with bootstrapped_twice(flags) as cluster:
        a, b, c = cluster.members
        restart_on_leftovers(c)
        eventually(lambda: "stays out" in c.log_text or not (a.is_running and b.is_running), "a verdict")
        assert (a.is_running, b.is_running) == (True, True)
        check_keys(a, b)
        if flags:
            wait_for_log(c, "waiting to join the cluster")
        else:
            assert c.wait() == 1
        with pytest.raises(ConnectionError):
            c.get("/leftover")
        put_back(c, "real")
        c.start()
        check_keys(c)
        assert not set_aside(cluster)


def test_a_leftover_stays_out_although_its_peers_have_new_ids():
    with bootstrapped_twice(FLAGS) as cluster:
        a, b, c = cluster.members
        old_id = own_id(a)
        wipe(a)
        a.start()
        check_replaced(cluster, a, old_id)
        restart_on_leftovers(c)
        wait_for_log(c, "stays out")
        check_keys(a, b)


@pytest.mark.parametrize("flags", [long(FLAGS), []], ids=["flag", "no flag"])
def test_a_leftover_wal_dir_is_never_spliced_with_the_real_log(flags):
    with Cluster(flags=flags, start=False) as cluster:
        a, b, c = cluster.members
        wal = cluster.directory / "wal"
        c.command.append(f"--wal-dir={wal}")
        cluster.start()
        for number in range(3 * KEYS):  # its log is the longer one, so no peer misses an entry
            assert c.put("/leftover", value=str(number)).status in (200, 201)
        for member in cluster.members:
            wipe(member)
        leftover = wal.rename(f"{wal}.leftover")
        cluster.start()
        write(cluster)
        old_id = own_id(c)
        c.kill()
        wal.rename(f"{wal}.real")
        leftover.rename(wal)
        c.start()
        wait_for_log(c, "check that the right --wal-dir is mounted")
        if flags:
            check_replaced(cluster, c, old_id)
        else:
            assert c.wait() == 1
            shutil.rmtree(wal)
            shutil.move(f"{wal}.real", wal)
            c.start()
        check_keys(a, b, c)


@pytest.mark.parametrize("release", [None, long("0.8.0")])
def test_two_leftovers_do_not_make_the_third_member_give_up_its_data(release, request):
    with bootstrapped_twice(FLAGS) as cluster:
        a, b, c = cluster.members
        if release:  # it can't open this release's data, so it needs leftovers of its own
            cluster.kill()
            for member in cluster.members:
                shutil.rmtree(f"{member.data_dir}.leftover")
                put_away(member, "kept")
                use(member, request.getfixturevalue("previous"))
            cluster.start()
            catch_up(cluster)
            cluster.kill()
            for member in cluster.members:
                put_away(member, "leftover")
                put_back(member, "kept")
            use(c, ROOT)
            c.start()
        restart_on_leftovers(a, b)
        eventually(lambda: "waiting to join the cluster" in c.log_text or set_aside(cluster), "a verdict")
        assert not set_aside(cluster)
        for member in (a, b):
            put_back(member, "real")
            use(member, ROOT)
        start(a, b)
        check_keys(a, b, c)
        assert not set_aside(cluster)


@pytest.mark.parametrize("way", [long("mount"), "copy"])
def test_volumes_that_appear_late_are_used(way):
    if way == "mount" and (reason := loop_disk.why_impossible()):
        pytest.skip(reason)
    with Cluster(flags=FLAGS) as cluster, ExitStack() as mounts:
        write(cluster)
        late = cluster.members[1:]
        for member in late:
            put_away(member, "real")
        for member in late:
            member.start()
        for member in late:
            wait_for_log(member, "waiting to join the cluster")
        for member in late:
            if way == "copy":
                shutil.copytree(f"{member.data_dir}.real", member.data_dir, dirs_exist_ok=True)
            else:
                subprocess.run(["mount", "--bind", f"{member.data_dir}.real", member.data_dir], check=True)
                mounts.callback(subprocess.run, ["umount", "--lazy", member.data_dir], check=True)
        check_keys(*cluster.members)


@pytest.mark.skipif(hanging_disk.why_impossible() is not None, reason=str(hanging_disk.why_impossible()))
@pytest.mark.parametrize("count", [long(1), 2])
def test_a_read_error_is_not_damage(count, tmp_path):
    command = ["cc", "-shared", "-fPIC", "-o", tmp_path / "eio.so", "-x", "c", "-", "-ldl"]
    subprocess.run(command, input=FAILING_READS, text=True, check=True)
    with Cluster(flags=FLAGS) as cluster:
        write(cluster)
        (tmp_path / "fails").touch()
        for member in cluster.members[:count]:
            member.kill()
            member.environment |= {"LD_PRELOAD": str(tmp_path / "eio.so"), "READS_FAIL": str(tmp_path / "fails")}
            member.start()
        for member in cluster.members[:count]:
            eventually(lambda m=member: "waiting to join" in m.log_text or set_aside(cluster), "a verdict")
        (tmp_path / "fails").unlink()
        check_keys(*cluster.members)
        assert not set_aside(cluster)
        assert not any("--force-new-cluster" in member.log_text for member in cluster.members)


def test_a_member_of_another_cluster_at_a_dead_members_address_stays_apart():
    with Cluster(flags=FLAGS) as first, Cluster(flags=FLAGS, start=False) as second:
        write(first)
        dead, newcomer = first.members[2], second.members[2]
        dead.kill()
        for member in second.members:
            member.command[:] = [word.replace(newcomer.peer_url, dead.peer_url) for word in member.command]
        newcomer.start()
        eventually(lambda: "waiting to join" in newcomer.log_text or "replaced" in newcomer.log_text, "a verdict")
        assert "replaced" not in newcomer.log_text
        start(*second.members[:2])
        newcomer.wait_until_healthy()
        assert newcomer.get("/key", quorum="true").status == 404


@pytest.mark.long
def test_a_cluster_of_one_with_another_name_at_a_dead_members_address_stays_apart():
    with Cluster(flags=FLAGS) as cluster:
        write(cluster)
        reused = cluster.members[2]
        wipe(reused)
        reused.command += ["--name=alone", f"--initial-cluster=alone={reused.peer_url}"]
        start(reused)
        assert reused.get("/key", quorum="true").status == 404


@pytest.mark.parametrize("flags", [long(FLAGS), []], ids=["flag", "no flag"])
def test_a_swap_keeps_the_quorum_and_an_emptied_member_says_where_its_files_are(flags):
    with Cluster(flags=flags) as cluster:
        write(cluster)
        a, b, c = cluster.members
        lost_id = own_id(b)
        for member in (b, c):
            put_away(member, "swapped")
        shutil.move(f"{b.data_dir}.swapped", c.data_dir)
        shutil.move(f"{c.data_dir}.swapped", b.data_dir)
        for member in (b, c):
            member.start()
        for member in (b, c):
            wait_for_log(member, "have each other's volumes")
        check_keys(a)
        wipe(c)
        c.start()
        wait_for_log(c, f"this member's files are at {b.peer_url}")
        if flags:
            b.kill()
            shutil.rmtree(c.data_dir / "member")
            (b.data_dir / "member").rename(c.data_dir / "member")
            b.start()
            check_replaced(cluster, b, lost_id)


def test_swapped_members_reach_each_other():
    with Cluster() as cluster:
        write(cluster)
        a, b, c = cluster.members
        a.kill()
        for member in (b, c):
            put_away(member, "swapped")
        shutil.move(f"{b.data_dir}.swapped", c.data_dir)
        shutil.move(f"{c.data_dir}.swapped", b.data_dir)
        start(b, c)
        check_keys(b, c)


@pytest.mark.parametrize(
    ("origin", "flags"),
    [("one member", []), ("another token", FLAGS), long("one member", FLAGS), long("three members", [])],
)
def test_a_volume_of_another_cluster_stays_out_until_the_right_one_is_back(origin, flags):
    with Cluster(flags=flags, start=False) as cluster:
        a, b, c = cluster.members
        if origin == "another token":
            cluster.start()
            for member in cluster.members:
                put_away(member, "leftover")
                member.command.append("--initial-cluster-token=second")
        else:
            with Cluster(1 if origin == "one member" else 3) as other:
                other.kill()
                shutil.move(other.members[0].data_dir, f"{c.data_dir}.leftover")
        cluster.start()
        write(cluster)
        restart_on_leftovers(c)
        eventually(lambda: "waiting to join" in c.log_text or c.ask("/version"), "a verdict")
        assert "the files belong to cluster" in c.log_text
        with pytest.raises(ConnectionError):
            c.get("/")
        (c.data_dir / "member").rename(cluster.directory / "unwanted")
        shutil.move(f"{c.data_dir}.real/member", c.data_dir)
        check_keys(a, b, c)
        assert not set_aside(cluster)
        assert "each other's volumes" not in c.log_text


@pytest.mark.long
def test_a_member_that_returns_to_an_emptied_majority_keeps_its_data_and_can_continue_alone():
    with Cluster() as cluster:
        write(cluster)
        a, b, c = cluster.members
        a.kill()
        for member in (b, c):
            wipe(member)
        start(b, c)
        a.start()
        assert a.wait() == 1
        assert "To keep it instead" in a.log_text.splitlines()[-1]
        cluster.kill()
        a.command.append("--force-new-cluster")
        a.start()
        check_keys(a)


@pytest.mark.parametrize("flags", [long(FLAGS), []], ids=["flag", "no flag"])
def test_a_copy_of_another_members_volume_never_acts_as_that_member(flags):
    with Cluster(flags=flags) as cluster:
        write(cluster)
        a, b, c = cluster.members
        wipe(b)
        c.stop()
        shutil.copytree(c.data_dir, b.data_dir)
        b.start()
        eventually(lambda: "belong to member" in b.log_text or b.ask("/version"), "a verdict")
        assert "belong to member" in b.log_text
        c.start()
        check_keys(a, c)
        assert not set_aside(cluster)


@pytest.mark.parametrize("release", ["0.8.0"])
@pytest.mark.parametrize("fault", ["empty", long("damaged"), long("empty, on the old release")])
def test_a_rolling_upgrade_with_a_lost_member_in_the_middle(previous, fault):  # noqa: F811
    with Cluster(flags=FLAGS, start=False) as cluster:
        for member in cluster.members:
            use(member, previous)
        cluster.start()
        write(cluster)
        first, lost, last = cluster.members

        def upgrade(member):
            member.stop()
            use(member, ROOT)
            start(member)

        upgrade(first)
        old_id = own_id(lost)
        if fault == "damaged":
            upgrade(lost)
            upgrade(first)  # so the leader runs the old release, unless it is about to be damaged
            lost.stop()
            for file in lost.data_dir.glob("member/snap/0*.snap"):
                file.write_bytes(b"damaged")
        else:
            wipe(lost)
            use(lost, ROOT if fault == "empty" else previous)
        lost.start()
        check_replaced(cluster, lost, old_id)
        upgrade(lost)
        upgrade(last)
        eventually(lambda: has_cluster_version(first, str(Version.parse(__version__))), "the new cluster version")
        check_keys(*cluster.members)
