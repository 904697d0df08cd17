"""etcdpy starts with etcd's flags on the data directory of real etcd 3.4 to 3.7."""

import json
import re
import shutil
import subprocess
import time

import pytest

from etcdpy.testing.cluster import PROGRAM
from tests.faults.test_histories import history_of
from tests.support import forking
from tests.support.cluster import Cluster, clean_environment, eventually
from tests.support.etcd_data import NO_FSYNC, VERSIONS, Api, etcd, etcdpyctl, everything, fill, run, tool, tree
from tests.support.jwt_keys import write_keys

each_version = pytest.mark.parametrize("version", VERSIONS)


def change_executable(*members):
    for member in members:
        member.command[:1] = PROGRAM


def start(*members):
    for member in members:
        member.start()
    for member in members:
        member.wait_until_healthy()


def start_etcdpy(*members):
    change_executable(*members)
    start(*members)


def refusal(member, *flags):
    """The last line of a start that fails, and changes no file and no mode."""
    member.data_dir.chmod(0o755)
    before = tree(member.data_dir)
    command = [*PROGRAM, *(word for word in member.command if word.startswith("--")), *flags]
    done = forking.run(*command, env=clean_environment())
    assert (done.returncode, tree(member.data_dir)) == (1, before), done.stderr
    assert "Traceback" not in done.stderr
    return done.stderr.splitlines()[-1]


def identity(api):
    listed = api.do("cluster/member/list")
    members = sorted((one["ID"], one["name"], one["peerURLs"]) for one in listed["members"])
    return listed["header"]["cluster_id"], listed["header"]["member_id"], members


def term(api):
    return int(api.do("kv/range", key=b"a")["header"]["raft_term"])


@pytest.mark.parametrize(("version", "has_wal_dir"), [*((version, True) for version in VERSIONS), ("3.5.36", False)])
def test_a_stopped_member(version, has_wal_dir):
    with etcd(version, start=False) as cluster:
        [member] = cluster.members
        member.command += [f"--wal-dir={cluster.directory}/wal", "--snapshot-count=25"] if has_wal_dir else []
        start(member)
        compacted = fill(api := Api(member))
        expected, ids = everything(api, compacted), identity(api)
        assert "etcd is still running" in refusal(member)
        member.restart()
        api.log_in("root", "grüße")
        api.do("maintenance/alarm", action="ACTIVATE", memberID=ids[1], alarm="NOSPACE")
        expected, old_term, etcds_command = everything(Api(member), compacted), term(api), [*member.command]
        member.stop()
        if has_wal_dir:
            assert "Check --wal-dir" in refusal(member, "--wal-dir=")

        change_executable(member)
        for _ in range(2):
            member.start()
            eventually(lambda: member.ask("/health?exclude=NOSPACE"), "a start")
            api = Api(member)
            assert everything(api, compacted) == expected
            assert (identity(api), term(api) > old_term) == (ids, True)
            assert [alarm["memberID"] for alarm in api.do("maintenance/alarm")["alarms"]] == [ids[1]]
            member.stop()
        kept = member.data_dir / "etcd-before-import"
        assert member.log_text.count(str(kept)) == 1
        assert "import in progress" in member.log_text

        member.command[:] = etcds_command
        member.start()
        assert member.wait() != 0
        member.command += [f"--data-dir={kept}", f"--wal-dir={kept}/member/wal"]
        member.start()
        eventually(lambda: member.ask("/version"), "etcd on its kept files")
        assert everything(Api(member), compacted) == expected


@each_version
def test_a_killed_member_keeps_the_writes_that_only_its_wal_has(version):
    with etcd(version) as cluster:
        [member] = cluster.members
        member.stop()
        database = member.data_dir / "member/snap/db"
        old = database.read_bytes()
        start(member)
        compacted = fill(api := Api(member))
        api.log_in("root", "grüße")
        api.do("auth/user/changepw", name="cert", password="x")
        api.do("auth/role/revoke", role="app", key=b"large")
        for kind, name in (("user", {"name": "gone"}), ("role", {"role": "gone"})):
            api.do(f"auth/{kind}/add", name="gone", **({"password": "x"} if kind == "user" else {}))
            api.do(f"auth/{kind}/delete", **name)
        api.do("auth/user/grant", user="cert", role="app")
        api.do("auth/user/revoke", name="cert", role="app")
        api.do("kv/put", key=b"last", value=b"write")
        expected = everything(Api(member), compacted)
        member.kill()
        database.write_bytes(old)  # as if etcd had saved none of it
        start_etcdpy(member)
        assert everything(Api(member), compacted) == expected


@pytest.mark.parametrize(
    ("user", "path", "request_"),
    [
        ("ann", "kv/txn", {"success": [{"request_txn": {"success": [{"request_put": {"key": b"a"}}]}}]}),
        ("root", "auth/role/grant", {"name": "app", "perm": {"key": b"", "range_end": b"\0"}}),
    ],
)
def test_a_write_that_only_an_older_etcd_accepts_is_not_lost(user, path, request_):
    with etcd("3.4") as cluster:
        [member] = cluster.members
        (api := Api(member)).do("auth/role/add", name="app")
        for name, role in (("root", "root"), ("ann", "app")):
            api.do("auth/user/add", name=name, password="x")
            api.do("auth/user/grant", user=name, role=role)
        api.do("auth/enable")
        member.stop()
        database = member.data_dir / "member/snap/db"
        old = database.read_bytes()
        start(member)
        api.log_in(user, "x")
        api.do(path, **request_)
        api.log_in("root", "x")
        expected = api.ask("kv/range", key=b"a"), api.ask("auth/role/get", role="app")
        member.kill()
        database.write_bytes(old)
        assert "Start etcd once more, write any key, and stop it with SIGTERM" in refusal(member)
        start(member)
        api.log_in("root", "x")
        api.do("kv/put", key=b"any")
        member.stop()
        start_etcdpy(member)
        api.log_in("root", "x")
        assert (api.ask("kv/range", key=b"a"), api.ask("auth/role/get", role="app")) == expected


def test_the_jwts_of_etcd_stay_valid(tmp_path):
    """With only pub-key, clients can't log in again."""
    private, public = write_keys(tmp_path, "ES256")
    with etcd("3.5.36", start=False) as cluster:
        [member] = cluster.members
        member.command.append(f"--auth-token=jwt,sign-method=ES256,priv-key={private}")
        start(member)
        (api := Api(member)).do("auth/user/add", name="root", password="x")
        api.do("auth/user/grant", user="root", role="root")
        api.do("auth/enable")
        api.log_in("root", "x")
        member.stop()
        member.command.append(f"--auth-token=jwt,sign-method=ES256,pub-key={public}")
        start_etcdpy(member)
        Api(member).ask("auth/authenticate", name="root", password="x")  # waits for the cluster's new secret
        api.do("kv/put", key=b"a")


@each_version
@pytest.mark.parametrize("size", [1, 3])
def test_directories_that_etcds_tool_has_restored(version, size, tmp_path):
    with etcd(version) as source:
        compacted = fill(api := Api(source.members[0]))
        expected, file = everything(api, compacted), api.save(tmp_path / "etcd.db")
    with Cluster(size, start=False) as cluster:
        for member in cluster.members:
            member.command += [f"--wal-dir={member.data_dir}.wal"] if size == 1 else []
            places = ("--name", "--data-dir", "--wal-dir", "--initial-")
            flags = [flag for flag in member.command if flag.startswith(places)]
            run(tool("etcdutl", version), "snapshot", "restore", file, *flags, "--initial-cluster-token=restored")
        start(*cluster.members)
        for member in cluster.members:
            api = Api(member)
            assert everything(api, compacted) == expected
        assert sorted(name for _, name, _ in identity(api)[2]) == [member.name for member in cluster.members]
        api.do("kv/put", key=b"new")


@each_version
def test_only_a_database(version):
    with etcd(version) as cluster:
        [member] = cluster.members
        compacted = fill(Api(member))
        expected = everything(Api(member), compacted)
        member.stop()
        shutil.rmtree(member.data_dir / "member/wal")
        for snapshot in member.data_dir.glob("member/snap/*.snap"):
            snapshot.unlink()
        assert "--initial-cluster-state" in refusal(member, "--initial-cluster-state=existing")
        start_etcdpy(member)
        assert everything(Api(member), compacted) == expected


def test_only_members_with_the_same_database_form_a_cluster(tmp_path):
    with etcd("3.5.36") as source:
        api, files = Api(source.members[0]), []
        for key in (b"a", b"b"):
            api.do("kv/put", key=key)
            files.append(tmp_path / key.decode())
            run(tool("etcdctl", "3.5.36"), "--endpoints", api.member.endpoint, "snapshot", "save", files[-1])
    with Cluster(3, start=False) as cluster:
        *same, other = cluster.members
        for member in cluster.members:
            (member.data_dir / "member/snap").mkdir(parents=True)
            shutil.copy(files[member is other], member.data_dir / "member/snap/db")
        other.start()
        start(*same)
        assert [Api(member).revision for member in same] == [2, 2]
        eventually(lambda: 'reason="412 cluster ID mismatch' in other.log_text, "the refusal")


def test_data_that_would_fill_the_quota_is_refused_with_the_quota_that_it_needs(tmp_path):
    with etcd("3.5.36", start=False) as cluster:
        [member] = cluster.members
        member.command.append("--quota-backend-bytes=1500000")
        start(member)
        api = Api(member)
        for batch in range(50):
            puts = [{"request_put": {"key": b"%d/%d" % (batch, key), "value": bytes(20)}} for key in range(100)]
            api.do("kv/txn", success=puts)
        member.stop()
        [needed] = re.findall(r"--quota-backend-bytes=\d+", refusal(member))
        database = member.data_dir / "member/snap/db"
        assert needed in etcdpyctl("snapshot", "restore", database, "--skip-hash-check", "--data-dir", tmp_path).stderr
        with Cluster(1, flags=["--quota-backend-bytes=1500000"], start=False) as restored:
            (other,) = restored.members
            etcdpyctl("snapshot", "restore", database, "--skip-hash-check", "--data-dir", other.data_dir)
            done = forking.run(*other.command, env=clean_environment())
            assert (done.returncode, needed in done.stderr) == (1, True), done.stderr
        member.command.append(needed)
        start_etcdpy(member)
        api.do("kv/put", key=b"new")
        assert "almost full" not in member.log_text


@each_version
def test_one_of_several_members(version):
    with Cluster(3, program=[tool("etcd", version)], flags=[NO_FSYNC]) as cluster:
        member = cluster.members[0]
        (api := Api(member)).do("kv/put", key=b"a", value=b"b")
        cluster_id, member_id, _ = identity(api)
        for one in cluster.members:
            one.kill()
        reason = refusal(member)
        assert "one of 3 members" in reason
        assert "snapshot restore" in reason
        member.command.append("--force-new-cluster")
        start_etcdpy(member)
        assert identity(api) == (cluster_id, member_id, [(member_id, member.name, [member.peer_url])])
        assert api.do("kv/range", key=b"a")["kvs"][0]["value"] == "Yg=="


@each_version
def test_a_cluster_that_has_shrunk_to_one_member(version):
    with Cluster(2, program=[tool("etcd", version)], flags=[NO_FSYNC, "--strict-reconfig-check=false"]) as cluster:
        member, other = cluster.leader, cluster.followers[0]
        (api := Api(member)).do("cluster/member/remove", ID=identity(Api(other))[1])
        api.do("cluster/member/update", ID=identity(api)[1], peerURLs=[member.peer_url, "http://127.0.0.1:1"])
        ids = identity(api)
        member.stop()
        start_etcdpy(member)
        assert identity(api) == ids


def v2_state(member):
    def without_ttl(node):
        return {name: value for name, value in node.items() if name != "ttl"}

    paths = ("keys?recursive=true&sorted=true", "keys/_hidden", "auth/enable", "auth/users", "auth/roles")
    answers = [member.request("GET", f"/v2/{path}") for path in paths]
    return [json.loads(answer.body, object_hook=without_ttl) for answer in answers]


@pytest.mark.parametrize("version", VERSIONS[:2])
@pytest.mark.parametrize("snapshot_count", [7, 10_000])
def test_v2_keys_and_users(version, snapshot_count):
    with etcd(version, start=False) as cluster:
        [member] = cluster.members
        member.command += ["--enable-v2", f"--snapshot-count={snapshot_count}"]
        start(member)
        api, v2_tool = Api(member), [tool("etcdctl", "3.4"), f"--endpoints={member.endpoint}"]

        def etcdctl(*words):
            subprocess.run([*v2_tool, *words], env=clean_environment() | {"ETCDCTL_API": "2"}, check=True)

        etcdctl("user", "add", "root:secret")
        etcdctl("role", "add", "app")
        etcdctl("role", "grant", "app", "--path=/a/*", "--read")
        member.put("/short", value="1", ttl="1")
        member.put("/_hidden", value="grüße", ttl="3000")
        for step in range(4):
            learner = api.do("cluster/member/add", peerURLs=[f"http://127.0.0.1:{step + 1}"], isLearner=True)
            api.do("cluster/member/remove", ID=learner["member"]["ID"])
            index = member.put(f"/a/{step}", value="1").node["modifiedIndex"]
            member.put(f"/a/{step}", value="2", prevIndex=str(index - step % 2))
            member.put(f"/a/{step}", value="3", prevExist="false")
            member.put(f"/a/{step}", ttl="2000", refresh="true", prevExist="true")
            member.put(f"/d/{step}", dir="true")
            member.request("POST", "/v2/keys/queue", f"value={step}")
            member.request("DELETE", f"/v2/keys/a/{step - 1}?prevValue=2")
            if step == 1:
                member.request("DELETE", "/v2/keys/d?recursive=true")
                member.restart()
        eventually(lambda: member.get("/short").status == 404, "an expired key")
        expires_at = time.monotonic() + 3
        index = member.put("/soon", value="1", ttl="3").node["modifiedIndex"]
        expected = v2_state(member)
        etcdctl("auth", "enable")
        member.kill()
        start_etcdpy(member)
        assert member.request("GET", "/v2/auth/users").status == 401
        etcdctl("--username=root:secret", "auth", "disable")
        eventually(lambda: member.get("/soon").status == 404, "an expired key")
        assert time.monotonic() > expires_at - 1
        expected[0]["node"]["nodes"] = [node for node in expected[0]["node"]["nodes"] if node["key"] != "/soon"]
        found = v2_state(member)
        found[-1]["roles"] = [role for role in found[-1]["roles"] if role["role"] != "guest"]
        assert found == expected
        assert member.put("/next", value="1").node["modifiedIndex"] > index + 3


def test_each_takeover_of_one_directory_begins_a_history_that_survives_a_restart(tmp_path):
    with etcd("3.6.5") as cluster:
        [member], ids = cluster.members, []
        member.stop()
        shutil.copytree(member.data_dir, tmp_path / "copy")
        change_executable(member)
        for is_takeover in (True, False, True):
            if is_takeover:
                shutil.rmtree(member.data_dir)
                shutil.copytree(tmp_path / "copy", member.data_dir)
            start(member)
            ids.append(history_of(member))
            member.kill()
    assert ids[0] == ids[1] != ids[2]
