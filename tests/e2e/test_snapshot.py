"""`etcdpyctl snapshot save`, `status` and `restore`, with clusters at work."""

from __future__ import annotations

import http.client
import json
import os
import re
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final

import pytest

from etcdpy.cli.etcdctl.snapshot import FORMS
from etcdpy.client import Client
from etcdpy.recovery.snapshot_file import Status
from tests.support import forking
from tests.support.cluster import STEADY, Cluster, catch_up, clean_environment, eventually
from tests.support.forking import ETCDPYCTL
from tests.support.mirror import etcd_cluster
from tests.support.terminal import Terminal
from tests.support.v3 import call

pytestmark = pytest.mark.long

ETCDCTL: Final = shutil.which("etcdctl")


def ctl(*words: object, **environment: str) -> subprocess.CompletedProcess[str]:
    return forking.run(ETCDPYCTL, *map(str, words), env=clean_environment() | environment)


def save(cluster: Cluster, file: Path) -> dict[str, Any]:
    """Returns the file's status."""
    done = ctl("--endpoints", ",".join(cluster.endpoints), "snapshot", "save", file)
    assert (done.returncode, done.stdout) == (0, f"Snapshot saved at {file}\n"), done.stderr
    assert file.stat().st_mode & 0o777 == 0o600
    return status(file)


def status(file: Path) -> dict[str, Any]:
    done = ctl("snapshot", "status", file, "-w", "json")
    assert (done.returncode, done.stderr) == (0, "")
    found = json.loads(done.stdout)
    assert isinstance(found, dict)
    return found


def restore(file: Path, cluster: Cluster) -> None:
    """Makes the data directories of all members from one file."""
    initial = ",".join(f"{member.name}={member.peer_url}" for member in cluster.members)
    for member in cluster.members:
        done = ctl(
            *("snapshot", "restore", file, "--name", member.name, "--data-dir", member.data_dir),
            *("--initial-cluster", initial, "--initial-advertise-peer-urls", member.peer_url),
        )
        assert done.returncode == 0, done.stderr


@contextmanager
def counting(etcd: Client) -> Iterator[list[int]]:
    """Another client sets /count to 0, 1, 2 and so on. Yields the index of each write."""
    written: list[int] = []
    ended = threading.Event()

    def count() -> None:
        while not ended.wait(0.003):
            written.append(etcd.set("/count", str(len(written))).index)

    thread = threading.Thread(target=count)
    thread.start()
    try:
        yield written
    finally:
        ended.set()
        thread.join()


def wait_for_more(written: list[int]) -> None:
    count = len(written) + 50
    eventually(lambda: len(written) > count, "writes")


def test_a_cluster_comes_back_from_the_snapshot_of_a_busy_one(tmp_path: Path) -> None:
    """The file holds exactly the changes up to its index, and nobody waits for it."""
    file = tmp_path / "backup.db"
    with (
        Cluster(3, flags=[STEADY]) as cluster,
        cluster.client() as etcd,
        Client(cluster.followers[0].endpoint) as other,
    ):
        etcd.set("/kept", "1")
        etcd.mkdir("/directory")
        begun = time.monotonic()
        etcd.set("/directory/leased", "1", ttl=600)
        for number in range(20):
            etcd.set(f"/large/{number}", "x" * 1_000_000)
        catch_up(cluster)
        with counting(other) as written:
            with closing(cluster.leader.connection()) as download:
                download.request("POST", "/snapshot")
                response = download.getresponse()
                assert response.read(1)
                wait_for_more(written)
                assert "snapshot sent" not in cluster.leader.log_text, "the writes went on during the download"
                response.close()
            saved = save(cluster, file)
            wait_for_more(written)
        before = etcd.get("/", recursive=True)
        last_seen = etcd.set("/last", "1").index

    with Cluster(3, start=False) as cluster:
        restore(file, cluster)
        cluster.start()
        with cluster.client() as etcd:
            kept = {node.key: node for node in before.nodes}
            assert etcd.get("/kept").modified_index == kept["/kept"].modified_index
            counted = etcd.get("/count")
            expected = [index for index in written if index <= saved["revision"]]
            assert (counted.value, counted.modified_index) == (str(len(expected) - 1), expected[-1])
            assert len(etcd.get("/large").nodes) == 20
            leased = etcd.get("/directory/leased").ttl
            assert leased is not None
            assert 599 - (time.monotonic() - begun) <= leased <= 600
            watch = cluster.members[0].get("/", wait="true", recursive="true", waitIndex=str(last_seen + 1))
            assert watch.json["errorCode"] == 401
            assert etcd.set("/new", "1").index > saved["revision"] + 1_000_000_000
        dumps = {
            json.dumps(member.get("/", recursive="true", quorum="true").node["nodes"][0]) for member in cluster.members
        }
        assert len(dumps) == 1, "all members have the same state"


def test_one_member_restores_with_the_defaults_of_etcdctl(tmp_path: Path) -> None:
    file = tmp_path / "backup.db"
    with Cluster(1) as cluster, cluster.client() as etcd:
        etcd.set("/a", "1")
        save(cluster, file)
    done = forking.run(ETCDPYCTL, "snapshot", "restore", file, cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    with Cluster(1, start=False) as cluster:
        shutil.copytree(tmp_path / "default.etcd", cluster.members[0].data_dir)
        cluster.start()
        with cluster.client() as etcd:
            assert etcd.get("/a").value == "1"


def test_damage_and_existing_directories_are_refused_and_nothing_is_left(tmp_path: Path) -> None:
    file, damaged, target = tmp_path / "backup.db", tmp_path / "damaged.db", tmp_path / "new"
    with Cluster(1) as cluster, cluster.client() as etcd:
        etcd.set("/a", "1")
        save(cluster, file)
    content = file.read_bytes()
    for number in range(12):
        position = number * len(content) // 12
        damaged.write_bytes(content[:position] + bytes([content[position] ^ 1]) + content[position + 1 :])
        for command in (("status",), ("restore", "--data-dir", target)):
            done = ctl("snapshot", command[0], damaged, *command[1:])
            assert (done.returncode, done.stdout, done.stderr.count("\n")) == (1, "", 1), (position, done.stderr)
            assert str(damaged) in done.stderr
    damaged.write_bytes(content[:-1])
    assert ctl("snapshot", "restore", damaged, "--data-dir", target).returncode == 1
    assert sorted(tmp_path.iterdir()) == [file, damaged] or sorted(tmp_path.iterdir()) == [damaged, file]

    new = tmp_path / "a" / "b" / "new"
    assert ctl("snapshot", "restore", file, "--data-dir", new, "--wal-dir", file / "wal").returncode == 1
    assert not (tmp_path / "a").exists()
    inside = os.path.relpath(new), "--wal-dir", new / "wal"
    assert ctl("snapshot", "restore", file, "--data-dir", *inside).returncode == 0
    assert list((new / "wal").glob("*.wal"))

    (target / "other").mkdir(parents=True)
    done = ctl("snapshot", "restore", file, "--data-dir", target)
    assert done.returncode == 1
    assert done.stderr == f"Error: {target} already exists: restore into a new or empty directory\n"
    assert os.listdir(target) == ["other"]


def test_the_last_line_names_the_file_as_it_was_given(tmp_path: Path) -> None:
    file = f"{tmp_path}/./backup.db"
    with Cluster(1) as cluster:
        assert (
            ctl("--endpoints", cluster.endpoints[0], "snapshot", "save", file).stdout == f"Snapshot saved at {file}\n"
        )


def test_a_failed_save_leaves_the_older_file(tmp_path: Path) -> None:
    """A server that ends in the middle, one that is not there, and one that refuses."""
    file = tmp_path / "backup.db"
    file.write_text("older")
    with Cluster(1) as cluster, cluster.client() as etcd:
        etcd.set("/a", "x" * 100_000)
        connection = cluster.members[0].connection()
        connection.request("POST", "/snapshot")
        content = connection.getresponse().read()
        connection.close()
    half = content[: len(content) // 2]
    answers = {
        "before the snapshot was complete": b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%b\r\n"
        % (len(half), half),
        "damaged on its way": b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(half), half),
        "no such page (status 404)": b"HTTP/1.1 404 Not Found\r\nContent-Length: 12\r\n\r\nno such page",
    }
    for reason, answer in answers.items():
        with socket.create_server(("127.0.0.1", 0)) as listener:
            url = f"http://127.0.0.1:{listener.getsockname()[1]}"
            thread = threading.Thread(target=answer_once, args=(listener, answer))
            thread.start()
            done = ctl("--endpoints", url, "snapshot", "save", file)
            thread.join()
        assert (done.returncode, done.stdout) == (1, "")
        assert reason in done.stderr
    done = ctl("--endpoints", url, "snapshot", "save", file)
    assert (done.returncode, done.stderr.splitlines()[-1]) == (1, f"Error: {url}: Connection refused")
    assert (file.read_text(), list(tmp_path.iterdir())) == ("older", [file])


def answer_once(listener: socket.socket, answer: bytes) -> None:
    connection, _ = listener.accept()
    with connection:
        connection.recv(10_000)
        connection.sendall(answer)


def test_only_root_may_take_one_and_web_pages_never(tmp_path: Path) -> None:
    """Also with the flags and variables of existing backup scripts."""
    file = tmp_path / "backup.db"
    with Cluster(1, tls=True, flags=["--cors=*", "--bcrypt-cost=4"]) as cluster:
        member, ca = cluster.members[0], cluster.ca
        assert ca is not None
        for headers in ({"Origin": "https://a.example"}, {"Origin": member.endpoint}, {"Sec-Fetch-Site": "none"}):
            assert post(cluster, headers) == (403, None)
        assert post(cluster, {}) == (200, None)
        with cluster.client(username="root", password="a b:c") as root:
            root.users.add("root", "a b:c")
            root.users.add("ann", "1")
            root.auth.enable()
        tls = ["--endpoints", member.endpoint, "--cacert", ca]
        for user in ([], ["--user=ann:1"], ["--user=root:no"]):
            done = ctl("snapshot", "save", file, *tls, *user)
            assert done.returncode == 1
            assert "Insufficient credentials (status 401)" in done.stderr
            assert not list(tmp_path.iterdir())
        for words in (
            ["snapshot", "save", file, *tls, "--user", "root:a b:c"],
            [*tls, "--user=root", "--password=a b:c", "snapshot", "save", file],
            ["--endpoint", member.endpoint, "--ca-file", ca, "--username", "root:a b:c", "snapshot", "save", file],
        ):
            done = ctl(*words, ETCDCTL_API="3")
            assert done.returncode == 0, done.stderr
            file.unlink()
        variables = {"ETCDCTL_ENDPOINTS": member.endpoint, "ETCDCTL_CACERT": str(ca), "ETCDCTL_USER": "root:a b:c"}
        assert ctl("snapshot", "save", file, ETCDCTL_API="3", **variables).returncode == 0


def test_the_authentication_of_v3_protects_snapshots_too(tmp_path: Path) -> None:
    """A snapshot needs the role root in each API that has authentication."""
    with Cluster(1, flags=["--bcrypt-cost=4"]) as cluster:
        for path, body in (
            ("user/add", {"name": "root", "password": "v3"}),
            ("user/add", {"name": "ann", "password": "1"}),
            ("role/add", {"name": "root"}),
            ("user/grant", {"user": "root", "role": "root"}),
            ("enable", {}),
        ):
            assert cluster.members[0].request("POST", f"/v3/auth/{path}", json.dumps(body)).status == 200
        save = ["snapshot", "save", f"{tmp_path}/backup.db", "--endpoints", cluster.endpoints[0]]
        assert post(cluster, {}) == (401, None)
        assert [ctl(*save, f"--user={user}").returncode for user in ("ann:1", "root:no", "root:v3")] == [1, 1, 0]
        with cluster.client(username="root", password="v3") as root_of_v3:
            root_of_v3.users.add("root", "v2")
            root_of_v3.auth.enable()
        with cluster.client(username="root", password="v2") as root:
            assert [ctl(*save, f"--user={user}").returncode for user in ("root:v2", "root:v3")] == [1, 1]
            root.users.set_password("root", "v3")
        assert ctl(*save, "--user=root:v3").returncode == 0


def post(cluster: Cluster, headers: dict[str, str]) -> tuple[int, str | None]:
    """The status, and which pages may read the answer."""
    connection: http.client.HTTPConnection = cluster.members[0].connection()
    connection.request("POST", "/snapshot", headers=headers)
    response = connection.getresponse()
    response.read()
    connection.close()
    return response.status, response.headers["Access-Control-Allow-Origin"]


@pytest.mark.skipif(ETCDCTL is None, reason="no `etcdctl` on PATH: apt-get install etcd-client")
@pytest.mark.skipif(shutil.which("etcd") is None, reason="no `etcd` on PATH: apt-get install etcd-server")
def test_the_forms_of_the_status_are_those_of_etcdctl(tmp_path: Path) -> None:
    def of_etcdctl(form: str) -> str:
        command = [str(ETCDCTL), "snapshot", "status", str(file), "-w", form]
        environment = clean_environment() | {"ETCDCTL_API": "3"}
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout

    file = tmp_path / "etcd.db"
    with etcd_cluster() as cluster:
        command = [str(ETCDCTL), "--endpoints", cluster.endpoints[0], "snapshot", "save", str(file)]
        subprocess.run(command, env=clean_environment() | {"ETCDCTL_API": "3"}, check=True, capture_output=True)
    found = json.loads(of_etcdctl("json"))
    same = Status(found["hash"], found["revision"], found["totalKey"], found["totalSize"])
    assert {form: f"{write(same)}\n" for form, write in FORMS.items()} == {form: of_etcdctl(form) for form in FORMS}
    assert re.fullmatch(r"[0-9a-f]+, \d+, \d+, \d+ kB\n", of_etcdctl("simple"))


def test_restore_takes_the_flags_of_etcdutl_and_says_when_the_revision_can_go_back(tmp_path: Path) -> None:
    file = tmp_path / "etcd.db"
    with Cluster(1) as cluster:
        call(cluster.members[0], "kv/put", {"key": "a"})
        assert ctl("--endpoints", cluster.endpoints[0], "snapshot", "save", "--format=etcd", file).returncode == 0
    assert (status(file)["revision"], status(file)["totalKey"]) == (2, 1)
    restore = partial(ctl, "snapshot", "restore", file, "--initial-memory-map-size=0", "-w", "simple", "--data-dir")
    assert re.search(r"revision is 2, as in the file.*--bump-revision", restore(tmp_path / "kept").stderr)
    done = restore(tmp_path / "raised", "--bump-revision", "1000", "--mark-compacted")
    assert (done.returncode, "--bump-revision" in done.stderr) == (0, False)
    assert int(re.search(r"a bump of (\d+)", done.stderr)[1]) > 10**12
    for flag in ("--bump-revision=5", "--mark-compacted"):
        done = restore(tmp_path / "refused", flag)
        assert (done.returncode, "--mark-compacted is required" in done.stderr) == (1, True)
    with Terminal([str(ETCDPYCTL), "snapshot", "restore", str(file), f"--data-dir={tmp_path}/seen"]) as terminal:
        assert terminal.wait() == 0
        assert "Checking etcd.db: 0% of" in terminal.shown
