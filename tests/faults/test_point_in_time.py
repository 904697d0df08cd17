"""`snapshot follow`, `log`, `status` and `restore --until` with real members."""

from __future__ import annotations

import json
import re
import resource
import shlex
import shutil
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.request import urlopen

import msgpack
import pytest

from cluster.committed_log import KEPT_BYTES
from cluster.state_machine import Position
from cluster.storage.disk import RealDisk
from cluster.storage.snapshot_format import SnapshotReader, encoded
from etcdpy.recovery.archive.folder import Survey
from etcdpy.recovery.archive.recovery import Until, load_archive, play
from etcdpy.recovery.archive.segments import records
from etcdpy.recovery.moments import SECOND, now, parse, show
from etcdpy.recovery.snapshot_file import no_progress
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import Put
from tests.e2e.test_snapshot import ctl, restore
from tests.faults.test_rebuild import rebuild
from tests.faults.test_rolling_upgrade import ROOT, previous, use  # noqa: F401  # a fixture
from tests.jepsen.delays import write_1000_a_second
from tests.jepsen.restores import digests, judge_restores
from tests.support.cluster import HOST, Cluster, eventually, reserved_ports
from tests.support.etcd_data import Api
from tests.support.follow import Follow
from tests.support.page import Page
from tests.support.terminal import Terminal


@pytest.fixture
def cluster():
    with Cluster(1, flags=["--bcrypt-cost=4", "--unsafe-no-fsync"]) as cluster:
        yield cluster


@pytest.fixture
def follow(cluster, tmp_path):
    with Follow(cluster.endpoints, tmp_path) as follow:
        yield follow


def put(cluster, key, value=b""):
    return int(Api(cluster.members[0]).do("kv/put", key=key, value=value)["header"]["revision"])


def state(folder, **until):
    return play(Survey(folder, verifies=True), Until(**until), no_progress).machine


def keys(folder, **until):
    return sorted(record.key for record in state(folder, **until).v3.store.keys.living.values())


def changes(folder, *flags):
    done = ctl("snapshot", "log", folder, "-w", "json", *flags)
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


def lose_disks(cluster):
    cluster.kill()
    for member in cluster.members:
        shutil.rmtree(member.data_dir)


def test_a_deleted_prefix_comes_back_after_a_failover_and_the_loss_of_all_disks(tmp_path):
    """With the commands of the runbook."""

    def documented(verb, **words):
        restoring = Page("docs/run/by-hand.md", "A cluster from a continuous backup")
        page = restoring if verb == "restore" else Page("docs/run/backups.md", "Undo a mistake")
        example = page.example(f"snapshot {verb}").replace("\\\n", "")
        line = re.search(f"etcdpyctl (snapshot {verb} [^&\n]*)", example)[1]
        for old, new in {"/var/lib/etcdpy-archive": follow.folder, **words}.items():
            line = line.replace(old, str(new))
        done = ctl(*shlex.split(line, comments=True))
        assert done.returncode == 0, done.stderr
        return done.stdout

    with Cluster(3, tls=True) as cluster, cluster.client_v3() as etcd:
        etcd.put("/app/in-base", "1")
        leader, others = cluster.leader, cluster.followers
        with Follow([one.endpoint for one in (leader, *others)], tmp_path, f"--cacert={cluster.ca}") as follow:
            follow.catch_up()
            etcd.put("/app/leased", "2", ttl=600)
            leader.kill()
            follow.catch_up()
            cluster.start()
            etcd.put("/app/after-failover", "3")
            assert others[0].put("/of-v2", value="4").status == 201
            before = etcd.get_prefix("")
            assert etcd.delete_prefix("/app/") == 3
            etcd.put("/later", "5")
            follow.catch_up()
            lose_disks(cluster)
            assert (follow.stop(), "gap" in follow.log_text) == (0, False)
        assert documented("status").endswith(f"revisions 2 to {before.revision + 2}\n")
        [deletion] = set(re.findall(r"revision (\d+)  delete", documented("log")))
        initial = ",".join(f"{member.name}={member.peer_url}" for member in cluster.members)
        for member in cluster.members:
            words = {"revision 4710": f"revision {int(deletion) - 1}", "/var/lib/etcdpy/restored": member.data_dir}
            documented("restore", **words, **{"$NAME": member.name, "$ETCD_INITIAL_CLUSTER": initial})
        cluster.start()
        with cluster.client_v3() as restored:
            after = restored.get_prefix("")
        assert after == before
        assert after.revision > before.revision + 10**9
        assert leader.get("/of-v2").node["value"] == "4"
        assert 500 < int(Api(leader).do("lease/timetolive", ID=after[-1].lease)["TTL"]) <= 600


def test_times_are_those_of_the_wall_clock_also_after_downtime(cluster, follow, tmp_path):
    [member], times = cluster.members, {}
    follow.catch_up()
    for hours, end in enumerate((member.stop, member.kill), 1):
        end()
        down = now()
        [clock] = member.data_dir.rglob("clock")
        clock.write_bytes(msgpack.packb([1, hours * 3600 * 10**9]))
        cluster.start()
        times[str(hours)] = now(), put(cluster, b"%d" % hours), follow.catch_up()
        assert len(keys(follow.folder, time=down)) == hours - 1
    for change in changes(follow.folder):
        before, revision, after = times.pop(change["key"])
        assert before <= parse(change["time"], 0) <= after
        assert (change["revision"], change["action"]) == (revision, "put")
    assert (times, len(follow.spans)) == ({}, 1)
    words = ["snapshot", "restore", str(follow.folder), f"--data-dir={tmp_path}/new", "--until"]
    refused = ctl(*words, "2020-01-01 01:00+01:00")
    assert (refused.returncode, (tmp_path / "new").exists()) == (1, False)
    assert re.search(f"as 2020-01-01T00:00:00Z\n.*nearest.*{show(follow.spans[0].first.time)}", refused.stderr)
    with Terminal([follow.command[0], *words, show(down)]) as terminal:
        assert terminal.wait() == 0
        assert re.search("Replaying the log.* 1 v3 keys at revision 2", terminal.shown, re.DOTALL)


PATIENT_MEMBER = """
import runpy
from etcdpy.server.member import log_feed, stop_deadline
log_feed.DRAIN_SECONDS = stop_deadline.STOP_SECONDS = 60
runpy.run_module("etcdpy", run_name="__main__")
"""
"""Usually, its stop waits only a second for `follow`."""


def test_a_clean_stop_directly_after_a_write_leaves_no_gap(tmp_path):
    with (
        Cluster(1, program=[sys.executable, "-c", PATIENT_MEMBER], flags=["--unsafe-no-fsync"]) as cluster,
        Follow(cluster.endpoints, tmp_path) as follow,
    ):
        follow.catch_up()
        for key in (b"a", b"b"):
            put(cluster, key, bytes(1_000_000))
            cluster.members[0].restart()
            follow.catch_up()
    assert [change["key"] for change in changes(follow.folder)] == ["a", "b"]


def test_it_survives_kills_and_finished_files_never_change(cluster, follow):
    follow.catch_up()
    assert "in use by another" in ctl(*follow.command[1:]).stderr
    assert follow.stop() == 0
    finished = {path: path.read_bytes() for path in follow.folder.glob("*/*")}
    with ThreadPoolExecutor(8) as pool:
        for _ in range(2):
            follow.catch_up()
            for revision in pool.map(lambda number: put(cluster, b"%d" % (number % 7)), range(100)):
                if revision % 50 == 0:
                    follow.kill()
    follow.catch_up()
    assert [change["revision"] for change in changes(follow.folder)] == list(range(2, 202))
    assert {path: path.read_bytes() for path in finished} == finished
    assert not any(path.stat().st_mode & 0o077 for path in [follow.folder, *follow.folder.rglob("*")])
    with cluster.client_v3() as etcd:
        seen = {revision: digests(etcd.get_prefix("", revision=revision)) for revision in range(1, 202, 10)}
    assert judge_restores(follow.folder, seen)[:2] == ("passed", "21 revisions, 0 gaps")
    assert judge_restores(follow.folder, {12: seen[11]}).conclusion == "violated"
    assert judge_restores(follow.folder, {**seen, 1_000_000: {}}).conclusion == "violated"


def test_3000_quick_writes_need_few_requests(cluster, follow):
    follow.catch_up()
    write_1000_a_second(cluster.members[0], 3)
    follow.catch_up()
    [span] = follow.spans
    requests = sum(1 for segment in span.segments for _ in records(segment.path))
    assert requests < 15 * (now() - span.first.time) / SECOND
    assert state(follow.folder).v3.store.revision == 3001


def test_it_waits_for_disk_space_and_its_metric_shows_the_lag(cluster, tmp_path):
    def lag():
        with urlopen(f"http://{HOST}:{port}/metrics") as response:
            return float(re.search(rb"\netcdpy_backup_lag_seconds (.*)", response.read())[1])

    with reserved_ports(1) as (port,), Follow(cluster.endpoints, tmp_path, f"--metrics-listen={HOST}:{port}") as follow:
        follow.catch_up()
        usual = resource.prlimit(follow.pid, resource.RLIMIT_FSIZE)
        resource.prlimit(follow.pid, resource.RLIMIT_FSIZE, (50_000, usual[1]))
        put(cluster, b"large", b"v" * 100_000)
        eventually(lambda: "cannot write" in follow.log_text and lag() > 1, "warning")
        assert keys(follow.folder) == []
        resource.prlimit(follow.pid, resource.RLIMIT_FSIZE, usual)
        eventually(lambda: lag() < 1, "current backup")
        assert (keys(follow.folder), len(follow.spans)) == ([b"large"], 1)


def test_it_says_where_the_backup_ends_when_it_stops_on_a_full_disk(cluster, follow):
    follow.catch_up()
    resource.prlimit(follow.pid, resource.RLIMIT_FSIZE, (50_000, 50_000))
    put(cluster, b"large", b"v" * 100_000)
    eventually(lambda: "cannot write" in follow.log_text, "warning")
    follow.stop()
    assert f"Stopped. The backup reaches {show(follow.spans[0].last.time)}" in follow.log_text


def test_it_has_a_name_among_the_clients(cluster, follow):
    follow.catch_up()
    rows = json.loads(ctl("clients", "-w", "json", f"--endpoints={cluster.endpoints[0]}").stdout)
    assert any(row["agent"].endswith("(snapshot follow)") for row in rows), rows


def test_a_stalled_one_holds_little_back_and_reports_its_gap(cluster, follow, tmp_path):
    follow.catch_up()
    follow.send(signal.SIGSTOP)
    for key in (b"a", b"b", b"c") * (KEPT_BYTES // 3_000_000 + 1):
        missed = now()
        put(cluster, key, bytes(1_000_000))
    Api(cluster.members[0]).do("maintenance/defragment")
    follow.send(signal.SIGCONT)
    eventually(lambda: re.search("gap from .*missed entries", follow.log_text), "report")
    first, second = json.loads(ctl("snapshot", "status", follow.folder, "-w", "json").stdout)["ranges"]
    refused = ctl("snapshot", "restore", follow.folder, f"--data-dir={tmp_path}/new", "--until", show(missed))
    assert f"{first['until']} and {second['from']}" in refused.stderr
    assert keys(follow.folder) == [b"a", b"b", b"c"]


def test_defragmentations_under_writes_leave_no_gap(cluster, follow):
    def write():
        while not done.wait(0.005):
            revisions.append(put(cluster, b"a"))

    done, revisions = threading.Event(), []
    follow.catch_up()
    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            for _ in range(15):
                eventually(lambda count=len(revisions): len(revisions) > count, "a write")  # noqa: B008
                Api(cluster.members[0]).do("maintenance/defragment")
        finally:
            done.set()
        writing.result()
    follow.catch_up()
    assert (len(follow.spans), [change["revision"] for change in changes(follow.folder)]) == (1, revisions)


def make_differ(member):
    """Changes a key in the snapshot of a stopped member."""
    file, machine = max(member.data_dir.glob("member/snap/0*.snap")), StateMachine(Store())
    saved = SnapshotReader(RealDisk(), str(file))
    machine.load(saved.pieces())
    machine.apply([Put(b"wrong")], Position(1, 1, 1))
    file.write_bytes(b"".join(encoded(saved.snapshot, saved.header, machine.dump())))


@pytest.mark.parametrize("release", ["current", pytest.param("0.5.0", marks=pytest.mark.long)])
def test_after_the_repair_of_the_member_that_gave_the_base_a_restore_has_the_clusters_keys(release, request, tmp_path):
    checkout = ROOT if release == "current" else request.getfixturevalue("previous")
    unchecked = "--feature-gates=InitialCorruptCheck=false"
    with Cluster(3, flags=["--unsafe-no-fsync", "--corrupt-check-time=0", unchecked], start=False) as cluster:
        for member in cluster.members if checkout != ROOT else ():
            use(member, checkout)
        cluster.start()
        put(cluster, b"right")
        victim, *others = cluster.members
        assert victim.stop() == 0
        make_differ(victim)
        cluster.start()
        with Follow(cluster.endpoints, tmp_path) as follow:
            follow.catch_up()
            revision = put(cluster, b"before")
            before = follow.catch_up()
            assert b"wrong" in keys(follow.folder)

            others[0].command.remove(unchecked)
            others[0].stop()
            others[0].start()
            [alarm] = eventually(lambda: Api(others[1]).do("maintenance/alarm", action="GET").get("alarms"), "alarm")
            if release == "current":
                assert victim.request("POST", "/snapshot/base").status == 503
            eventually(lambda: re.search("new base.*CORRUPT", follow.log_text), "attempt to save a base")
            victim.stop()
            assert rebuild(victim, others).returncode == 0
            victim.start()
            Api(others[1]).do("maintenance/alarm", action="DEACTIVATE", **alarm)
            assert int(Api(others[1]).do("kv/put", key=b"after")["header"]["revision"]) == revision
            eventually(lambda: "because of the alarm CORRUPT" in follow.log_text, "new base")
            repaired = follow.catch_up()
            assert (follow.stop(), "gap" in follow.log_text) == (0, False)
    assert keys(follow.folder) == keys(follow.folder, time=repaired) == [b"after", b"before", b"right"]
    status = ctl("snapshot", "status", follow.folder)
    assert (status.returncode, status.stdout.endswith(f" to {revision}\n"), "CORRUPT" in status.stderr) == (0, 1, 1)
    refused = ctl("snapshot", "restore", follow.folder, f"--data-dir={tmp_path}/new", "--until", show(before))
    assert (refused.returncode, "CORRUPT" in refused.stderr) == (1, True)


@pytest.mark.long
def test_a_start_with_the_clock_30_days_ahead_deletes_nothing(cluster, follow):
    follow.kill()
    usual = follow.command
    follow.command = [*usual, "--keep=2s"]
    follow.catch_up()
    put(cluster, b"old")
    eventually(lambda: follow.spans[0].bases[-1].revision == 2, "second base")
    old = follow.catch_up()
    assert follow.stop() == 0
    files = set(follow.folder.glob("*/*"))
    put(cluster, b"new")
    ahead = "import time; real = time.time_ns; time.time_ns = lambda: real() + 30 * 86400 * 10**9"
    program = f"{ahead}; import runpy; runpy.run_module('etcdpy.cli', run_name='__main__')"
    follow.command = [sys.executable, "-c", program, *usual[1:]]
    follow.start()
    eventually(lambda: follow.spans[0].bases[-1].time > now() + 86400 * SECOND, "base after the deletion of old files")
    assert files < set(follow.folder.glob("*/*"))
    assert (follow.stop(), "clock differs" in follow.log_text) == (0, True)
    follow.command = usual
    follow.start()
    eventually(lambda: len(follow.spans) == 2, "the timeline with the right clock")
    assert files < set(follow.folder.glob("*/*"))
    assert (keys(follow.folder, time=old), keys(follow.folder)) == ([b"old"], [b"new", b"old"])


def test_histories_with_equal_ids_indexes_and_terms_stay_apart(cluster, follow, tmp_path):
    follow.catch_up()
    put(cluster, b"old")
    old = follow.catch_up()
    follow.stop()
    lose_disks(cluster)
    cluster.start()
    for _ in range(3):
        put(cluster, b"new")
    follow.catch_up()
    eventually(lambda: "another history" in follow.log_text, "report")
    assert (keys(follow.folder, time=old), keys(follow.folder, time=follow.catch_up())) == ([b"old"], [b"new"])
    lose_disks(cluster)
    restore(follow.spans[-1].timeline, cluster)
    cluster.start()
    highest = put(cluster, b"restored")
    follow.catch_up()
    assert (len(follow.spans), keys(follow.folder, revision=highest)) == (3, [b"new", b"restored"])
    for now_ns in (time.time_ns(), 0):  # even with a wrong clock, because the archive knows the highest revision
        again = load_archive(follow.folder, Until(time=old), bump_revision=0, progress=no_progress, tell=str)
        again.cluster_time_known(now_ns)
        assert min(again.v2.store.index, again.v3.store.revision) > highest


def test_a_forced_new_cluster_is_another_history_although_the_old_one_reached_its_index_and_term(tmp_path):
    with Cluster(3) as cluster, Follow(cluster.endpoints, tmp_path) as follow:
        survivor = cluster.leader
        eventually(lambda: all(one["clientURLs"] for one in survivor.ask("/v2/members")["members"]), "all members")
        follow.catch_up()
        survivor.kill()
        follow.catch_up()
        cluster.kill()
        survivor.command.append("--force-new-cluster")
        survivor.restart()
        eventually(lambda: f"skipping {survivor.endpoint}" in follow.log_text, "warning")
        assert (follow.stop(), len(follow.spans)) == (0, 1), "one of three endpoints is no majority"
        with Follow([survivor.endpoint], tmp_path) as alone:
            alone.catch_up()
        assert len(Survey(follow.folder, verifies=True).histories) == 2


def test_it_needs_root_at_all_times_and_gets_no_secret(cluster, tmp_path):
    [member] = cluster.members
    api = Api(member)
    with Follow(cluster.endpoints, tmp_path, "--user=backup:pw") as follow:
        follow.catch_up()
        for name in ("root", "backup"):
            api.do("auth/user/add", name=name, password="pw")
            api.do("auth/user/grant", user=name, role="root")
        api.do("auth/enable")
        api.log_in("root", "pw")
        api.do("kv/put", key=b"allowed")
        follow.catch_up()
        for path in ("/snapshot/base", "/snapshot/log?after=1-1-1-1"):
            assert member.request("POST", path).status == 401
        assert member.request("POST", "/snapshot/log?after=x").status == 400
        token = api.headers
        api.do("auth/user/revoke", name="backup", role="root")
        api.log_in("root", "pw")
        api.do("kv/put", key=b"forbidden")
        eventually(lambda: not follow.is_running, "end")
        assert (follow.stop(), keys(follow.folder), state(follow.folder).v3.auth.secret) == (1, [b"allowed"], b"")
    lose_disks(cluster)
    restore(follow.folder, cluster)
    cluster.start()
    api.log_in("backup", "pw")
    assert api.do("kv/range", key=b"allowed")["count"] == "1"
    api.headers = token
    assert "invalid auth token" in api.ask("kv/range", key=b"allowed")


def test_new_bases_replace_old_files_without_a_gap(cluster, tmp_path):
    with Follow(cluster.endpoints, tmp_path, "--keep=1s") as follow:
        follow.catch_up()
        first = follow.spans[0].first.path
        eventually(lambda: put(cluster, b"a") and not first.exists(), "deletion of the first base")
        last = put(cluster, b"last")
        follow.catch_up()
        assert follow.stop() == 0
    [span] = follow.spans
    assert span.first.time <= now() - SECOND
    assert [change["revision"] for change in changes(follow.folder)] == list(range(span.first.revision + 1, last + 1))


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("restore --until=", "--until '': expected a time"),
        ("restore --until 2026-12-27 15:03", "exactly one file name, but got '15:03', '/"),
        ("restore --until-revision=0", "--until-revision '0'"),
        ("restore --until-revision=2 --until=12:00", "either"),
        ("restore --until-revision=2", "need a folder of `snapshot follow`"),
        ("follow --keep=0", "--keep '0'"),
        ("follow --keep=168", "--keep '168'"),
        ("follow --metrics-listen=x", "--metrics-listen x"),
        ("log", "has no complete backup"),
        ("status", "has no complete backup"),
    ],
)
def test_bad_input(tmp_path, words, error):
    with reserved_ports(1) as (port,):
        done = ctl("snapshot", *words.split(), tmp_path, f"--endpoints=http://{HOST}:{port}")
    assert (done.returncode, error in done.stderr, list(tmp_path.iterdir())) == (1, True, []), done.stderr
