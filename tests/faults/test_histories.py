"""A backup stays with one history and one writer, and a restore never chooses between histories."""

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from contextlib import closing
from urllib.request import urlopen

import pytest

from cluster.committed_log import Cursor
from etcdpy.recovery.archive.feed import Feed, FeedError
from etcdpy.recovery.archive.folder import LOCK, Survey
from etcdpy.recovery.follow_endpoints import Endpoints, NoMember
from etcdpy.recovery.snapshot_file import no_progress
from etcdpy.server.member.log_feed import COMPACTED, OTHER_HISTORY
from tests.e2e.test_snapshot import ctl, restore
from tests.faults.test_point_in_time import keys, lose_disks, put
from tests.faults.test_rolling_upgrade import ROOT, previous, use  # noqa: F401  # a fixture
from tests.support.cluster import HOST, Cluster, eventually, reserved_ports
from tests.support.etcd_data import Api
from tests.support.follow import Follow
from tests.support.loop_disk import loop_disks, why_impossible
from tests.support.page import Page
from tests.support.programs import program


@pytest.fixture
def cluster():
    with Cluster(1, flags=["--unsafe-no-fsync"]) as cluster:
        yield cluster


@pytest.fixture
def port():
    with reserved_ports(1) as (port,):
        yield port


def metric(port, name):
    with urlopen(f"http://{HOST}:{port}/metrics") as response:
        return float(re.search(f"\netcdpy_backup_{name} (.*)", response.read().decode())[1])


def history_of(member):
    def ask():
        return int(member.request("POST", "/snapshot/log?after=0-0-0-0").headers.get("X-Etcdpy-History", "0"), 16)

    return eventually(ask, "id of the history")


def offered_commands(refused):
    assert refused.returncode == 1, refused.stderr
    return [shlex.split(line) for line in re.findall(r"^    etcdpyctl (.*)", refused.stderr, re.MULTILINE)]


def test_the_id_survives_restarts_and_is_new_for_each_new_cluster(cluster, tmp_path):
    [member] = cluster.members
    ids = [history_of(member)]
    for end in (member.kill, member.stop):
        end()
        cluster.start()
        assert history_of(member) == ids[0]
    for form in ("etcdpy", "etcd", None):
        ctl("snapshot", "save", tmp_path / "db", f"--format={form or ''}", f"--endpoints={member.endpoint}")
        lose_disks(cluster)
        if form:
            restore(tmp_path / "db", cluster)
        cluster.start()
        ids.append(history_of(member))
    member.command.append("--force-new-cluster")
    member.restart()
    assert len({*ids, history_of(member)}) == 5


def test_after_a_member_has_returned_empty_restore_and_revert_offer_both_histories(cluster, tmp_path, port):
    with Follow(cluster.endpoints, tmp_path, f"--metrics-listen={HOST}:{port}") as follow:
        for number in range(50):
            put(cluster, b"/app/%d" % number)
        follow.catch_up()
        lose_disks(cluster)
        cluster.start()
        follow.catch_up()
        eventually(lambda: (metric(port, "histories"), metric(port, "foreign_endpoints")) == (2, 0), "metrics")
    refused = ctl("snapshot", "restore", follow.folder, "--data-dir", tmp_path / "new dir")
    assert (re.findall(r"(\d+) keys", refused.stderr), (tmp_path / "new dir").exists()) == (["50", "0"], False)
    done = ctl(*offered_commands(refused)[0])
    assert (done.returncode, "50 v3 keys" in done.stderr, "Warning" in done.stderr) == (0, True, False)
    assert ctl("snapshot", "status", follow.folder).stdout.count("(history ") == 2
    words = ["revert", "/app/", "--from", follow.folder, "--yes", f"--endpoints={cluster.endpoints[0]}"]
    assert ctl(*offered_commands(ctl(*words))[0], "--yes").returncode == 0
    assert "Made 50 of 50" in ctl(*offered_commands(ctl("v3", *words))[0], "--yes").stdout

    for file in min(follow.folder.glob("0*")).iterdir():
        file.write_bytes(bytes(file.stat().st_size))
    refused = ctl("snapshot", "restore", follow.folder, "--data-dir", tmp_path / "second")
    assert (len(offered_commands(refused)), "may be another history" in refused.stderr) == (1, True)


def test_a_revert_warns_of_another_history_although_its_members_have_the_same_ids(cluster, tmp_path):
    endpoint = f"--endpoints={cluster.endpoints[0]}"
    for name in ("earlier.db", "own.db"):
        lose_disks(cluster)
        cluster.start()
        history_of(cluster.members[0])
        ctl("snapshot", "save", tmp_path / name, endpoint)
        with Follow(cluster.endpoints, tmp_path) as follow:
            follow.catch_up()
            follow.stop()
    commands = offered_commands(ctl("v3", "revert", "/app/", "--from", follow.folder, "--dry-run", endpoint))
    commands += [["revert", "/app", "--from", tmp_path / name, endpoint] for name in ("earlier.db", "own.db")]
    assert ["another cluster" in ctl(*words, "--dry-run").stderr for words in commands] == [True, False] * 2


def test_a_foreign_endpoint_is_skipped_also_while_the_real_one_is_down(cluster, tmp_path, port):
    with (
        Cluster(1, start=False) as foreign,
        Follow([*foreign.endpoints, *cluster.endpoints], tmp_path, f"--metrics-listen={HOST}:{port}") as follow,
    ):
        follow.catch_up()
        foreign.start()
        put(foreign, b"foreign")
        eventually(lambda: f"skipping {foreign.endpoints[0]}" in follow.log_text, "warning")
        cluster.kill()
        eventually(lambda: metric(port, "lag_seconds") > 1, "lag")
        assert (metric(port, "foreign_endpoints"), follow.stop()) == (1, 0)
        cluster.start()
        put(cluster, b"real")
        cluster.members[0].restart()  # the base after this gap must not be the first endpoint's either
        follow.catch_up()
    assert (keys(follow.folder), len(follow.spans)) == ([b"real"], 2)


def test_two_foreign_endpoints_with_different_histories_are_no_majority(cluster):
    with Cluster(1) as other:
        histories = {member.endpoint: history_of(member) for member in (*cluster.members, *other.members)}
        endpoints = Endpoints([Feed(url, None, None) for url in histories], print)
        with pytest.raises(NoMember):
            endpoints.entries(Cursor(1, 1, 1, 1), 1)
    assert endpoints.foreign == histories


def test_the_id_decides_where_the_cursor_fits_or_is_compacted(cluster, tmp_path):
    def refusal(history):
        with pytest.raises(FeedError) as refused:
            feed.entries(cursor, history)
        return refused.value.status

    [member] = cluster.members
    own = history_of(member)
    with closing(Feed(member.endpoint, None, None)) as feed:
        cursor = feed.save_base(tmp_path / "base", None, own, no_progress).header.cursor
        assert refusal(own + 1) == OTHER_HISTORY
        member.kill()  # so it forgets this reader
        cluster.start()
        put(cluster, b"key")
        member.restart()
        assert (refusal(own), refusal(own + 1)) == (COMPACTED, OTHER_HISTORY)


@pytest.mark.parametrize("case", ["whole log", "compacted log", "merged folders"])
def test_a_member_on_an_old_copy_of_its_files_is_another_history_although_its_log_is_longer(cluster, tmp_path, case):
    [member], merged = cluster.members, tmp_path / "merged"
    history_of(member)
    member.stop()
    shutil.copytree(member.data_dir, tmp_path / "copy")
    with Follow(cluster.endpoints, tmp_path) as follow:
        for written in ([b"lost"], [b"a", b"b", b"c"]):
            lose_disks(cluster)
            shutil.copytree(tmp_path / "copy", member.data_dir)
            cluster.start()
            for key in written:
                put(cluster, key)
            if case == "compacted log":
                Api(member).do("maintenance/defragment")
            follow.catch_up()
            follow.stop()
            shutil.copytree(follow.folder, merged, dirs_exist_ok=True)
            if case == "merged folders":
                shutil.rmtree(follow.folder)
                eventually(lambda ended=time.time(): int(time.time()) > ended, "another name")  # noqa: B008
    found = [keys(merged, history=name) for name in Survey(merged, verifies=True).histories]
    assert found == [[b"lost"], [b"a", b"b", b"c"]]
    assert ("another history" in follow.log_text) == (case != "merged folders")


@pytest.mark.timeout(180)
@pytest.mark.parametrize(
    ("release", "follow_first"),
    [("0.6.0", True), *(pytest.param(one, False, marks=pytest.mark.long) for one in ("0.5.0", "0.6.0"))],
)
def test_a_rolling_upgrade_leaves_one_history_without_a_gap(previous, follow_first, tmp_path):  # noqa: F811
    def upgrade_follow():
        assert follow.stop() == 0
        follow.command = current
        follow.catch_up()

    with Cluster(3, start=False) as cluster:
        for member in cluster.members:
            use(member, previous)
        cluster.start()
        follow = Follow(cluster.endpoints, tmp_path)
        current = follow.command
        follow.command = ["env", f"PYTHONPATH={previous}", sys.executable, "-P", "-m", "etcdpy.cli", *current[1:]]
        with follow:
            follow.catch_up()
            if follow_first:
                upgrade_follow()
            for member in cluster.members:
                member.stop()
                use(member, ROOT)
                cluster.start()
                put(cluster, member.name.encode())
                follow.catch_up()
            [history] = set(map(history_of, cluster.members))
            upgrade_follow()
    survey = Survey(follow.folder, verifies=True)
    assert (list(survey.histories), len(survey.spans), survey.damage) == ([f"{history:016x}"], 1, [])
    assert len(keys(follow.folder)) == 3


@pytest.mark.parametrize("is_paused", [False, True])
def test_one_of_two_followers_without_a_common_lock_stops(cluster, tmp_path, is_paused):
    (tmp_path / "other").mkdir()
    with Follow(cluster.endpoints, tmp_path) as first:
        first.catch_up()
        (first.folder / LOCK).unlink()  # so each one locks a file of its own
        (tmp_path / "other/backup").symlink_to(first.folder)
        if is_paused:
            first.send(signal.SIGSTOP)
        with Follow(cluster.endpoints, tmp_path / "other") as second:
            if is_paused:
                second.catch_up()
                first.send(signal.SIGCONT)
            for number in range(100):
                put(cluster, b"%d" % number)
            [loser] = eventually(lambda: [one for one in (first, second) if not one.is_running], "end of one")
            assert (loser.stop(), "in use by another" in loser.log_text) == (1, True)
            (second if loser is first else first).catch_up()
    assert (len(keys(first.folder)), len(first.spans), Survey(first.folder, verifies=True).damage) == (100, 1, [])


@pytest.mark.parametrize("release", ["0.6.0"])
def test_a_follower_of_an_earlier_release_is_noticed_without_a_common_lock(cluster, previous, tmp_path):  # noqa: F811
    (tmp_path / "other").mkdir()
    old = Follow(cluster.endpoints, tmp_path)
    old.command[:1] = ["env", f"PYTHONPATH={previous}", sys.executable, "-P", "-m", "etcdpy.cli"]
    with old:
        old.catch_up()
        (old.folder / LOCK).unlink()
        (tmp_path / "other/backup").symlink_to(old.folder)
        with Follow(cluster.endpoints, tmp_path / "other") as new:
            eventually(lambda: not (new.is_running and old.is_running), "end of one")
            assert (new.stop(), "in use by another" in new.log_text) == (1, True)
        put(cluster, b"key")
        old.catch_up()
    assert (keys(old.folder), Survey(old.folder, verifies=True).damage) == ([b"key"], [])


def copy_by_the_manual(folder):
    command = Page("docs/reference/run/backups.md", "Continuous backups").example("rclone")
    command = command.replace("rclone", f"{program('rclone')} --config= --retries=1")
    command = command.replace("/var/lib/etcdpy-archive", str(folder)).replace("remote:", f"{folder.parent}/")
    subprocess.run(["sh", "-c", command], check=True)
    return folder.parent / "etcdpy-archive"


def test_the_manuals_copy_replaces_a_file_that_has_grown(cluster, tmp_path):
    with Follow(cluster.endpoints, tmp_path) as follow:
        for key in (b"first", b"second"):
            follow.catch_up()
            put(cluster, key)
            follow.catch_up()
            assert key in keys(copy_by_the_manual(follow.folder))


def test_the_manuals_copy_outlives_a_host_that_returns_empty(cluster, tmp_path):
    put(cluster, b"key")
    with Follow(cluster.endpoints, tmp_path) as follow:
        follow.catch_up()
        begun = time.time()
        copy_by_the_manual(follow.folder)
        follow.kill()
        shutil.rmtree(follow.folder)
        lose_disks(cluster)
        cluster.start()
        eventually(lambda: int(time.time()) > begun, "another name for the subfolder")
        follow.catch_up()
    refused = ctl("snapshot", "restore", copy_by_the_manual(follow.folder), "--data-dir", tmp_path / "new")
    assert (refused.returncode, re.findall(r"(\d+) keys", refused.stderr)) == (1, ["1", "0"])


def test_the_manuals_slow_copy_under_writes_is_whole(cluster, tmp_path):
    """Each copy outlasts several log files."""
    command = Page("docs/reference/run/backups.md", "Continuous backups").example("rclone")
    command = command.replace("rclone", f"{program('rclone')} --config= --bwlimit=1M")
    with Follow(cluster.endpoints, tmp_path, "--keep=2s") as follow:
        command = command.replace("/var/lib/etcdpy-archive", str(follow.folder)).replace("remote:", f"{tmp_path}/")
        for key in (b"first", b"second"):
            follow.catch_up()
            put(cluster, key, os.urandom(700_000))
            follow.catch_up()
            with subprocess.Popen(["sh", "-c", command]) as copying:
                eventually(lambda: put(cluster, b"load") and copying.poll() is not None, "end of the copy", 50)
            status = ctl("snapshot", "status", tmp_path / "etcdpy-archive")
            assert (copying.returncode, status.returncode) == (0, 0), status.stderr
            assert key in keys(tmp_path / "etcdpy-archive")


@pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))
def test_new_ext4_volumes_take_a_restore_and_a_backup(cluster, tmp_path):
    [member] = cluster.members
    put(cluster, b"key")
    ctl("snapshot", "save", tmp_path / "db", f"--endpoints={member.endpoint}")
    lose_disks(cluster)
    places = [f"--data-dir={member.data_dir}", f"--wal-dir={tmp_path}/wal"]
    with loop_disks([member.data_dir, tmp_path / "wal", tmp_path / "copy"], 64) as disks:
        names = f"--name={member.name}", f"--initial-cluster={member.name}={member.peer_url}"
        done = ctl("snapshot", "restore", tmp_path / "db", *places, *names)
        assert done.returncode == 0, done.stderr
        member.command += places
        try:
            cluster.start()
            with cluster.client_v3() as etcd:
                assert etcd.count("key") == 1
        finally:
            cluster.kill()
        assert ctl("backup", *places, f"--backup-dir={tmp_path}/copy").returncode == 0
        assert all((disk.mount_point / "lost+found").is_dir() for disk in disks)


@pytest.mark.skipif(why_impossible() is not None, reason=str(why_impossible()))
def test_the_manuals_restores_work_on_a_mount_point(cluster, tmp_path):
    [member] = cluster.members
    with Follow(cluster.endpoints, tmp_path) as follow:
        words = {
            "4710": put(cluster, b"key"),
            ". /etc/etcdpy/etcdpy.env": f"NAME={member.name} ETCD_INITIAL_CLUSTER={member.name}={member.peer_url}",
            "https://$ADDRESS:2380": member.peer_url,
            "/var/backups/etcdpy.db": follow.folder,
            "/var/lib/etcdpy-archive": follow.folder,
            "/var/lib/etcdpy": member.data_dir,
            "etcdpyctl": follow.command[0],
            "systemctl": "true",
        }
        follow.catch_up()
    lose_disks(cluster)
    first, second = re.findall(r"```sh\n([^`]*token after-the-[^`]*)```", (ROOT / "docs/run/by-hand.md").read_text())
    with loop_disks([member.data_dir], 64):
        for command in (first, second):
            for old, new in words.items():
                command = command.replace(old, str(new))
            subprocess.run(["sh", "-c", command], check=True)
            try:
                cluster.start()
                with cluster.client_v3() as etcd:
                    assert etcd.delete_prefix("key") == 1
            finally:
                cluster.kill()
