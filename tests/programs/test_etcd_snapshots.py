"""Snapshots move between etcdpy and real etcd 3.4, 3.5 and 3.6, and both serve the same data from them."""

import base64
import contextlib
import json
import shutil
import subprocess
from random import Random

import pytest

from tests.support import forking
from tests.support.cluster import Cluster, clean_environment
from tests.support.programs import program

VERSIONS = ("3.4", "3.5.36", "3.6.5")
EVERYTHING = {"key": b"\0", "range_end": b"\0"}
LEASES = (7, -3, 2**62 + 1)


def tool(name, version):
    """etcd 3.4 is the one on PATH, and its etcdctl does the work of etcdutl."""
    return program(name.replace("etcdutl", "etcdctl")) if version == "3.4" else program(name, version)


def run(*words):
    environment = clean_environment() | {"ETCDCTL_API": "3"}
    done = subprocess.run(list(map(str, words)), env=environment, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    return done


def etcdpyctl(*words):
    done = forking.run(forking.ETCDPYCTL, *map(str, words), env=clean_environment())
    assert done.returncode == 0, done.stderr
    return done


def etcd(version, **options):
    return Cluster(1, program=[tool("etcd", version)], flags=["--bcrypt-cost=4"], **options)


@contextlib.contextmanager
def restored(cluster, restore, file, *flags):
    """Runs a cluster of one from the file."""
    with cluster:
        (member,) = cluster.members
        place = ("--name", member.name, "--data-dir", member.data_dir, "--initial-advertise-peer-urls", member.peer_url)
        restore("snapshot", "restore", file, *place, "--initial-cluster", f"{member.name}={member.peer_url}", *flags)
        cluster.start()
        yield Api(member)


def in_etcdpy(file, *flags):
    return restored(Cluster(1, start=False), etcdpyctl, file, *flags)


def in_etcd(version, file, *flags):
    return restored(etcd(version, start=False), lambda *words: run(tool("etcdutl", version), *words), file, *flags)


class Api:
    """The JSON gateway, which all of them have."""

    def __init__(self, member):
        self.member, self.headers = member, {}

    @contextlib.contextmanager
    def _response(self, path, message):
        body = json.dumps(message, default=lambda data: base64.b64encode(data).decode())
        with contextlib.closing(self.member.connection()) as connection:
            connection.request("POST", f"/v3/{path}", body, self.headers)
            yield connection.getresponse()

    def ask(self, path, **message):
        """The response without its header, or the text of the error."""
        with self._response(path, message) as response:
            found = json.load(response)
        return {**found, "header": None} if response.status == 200 else found["message"]

    def do(self, path, **message):
        with self._response(path, message) as response:
            assert response.status == 200, response.read()
            return json.load(response)

    def log_in(self, name, password):
        self.headers = {}
        self.headers = {"Authorization": self.do("auth/authenticate", name=name, password=password)["token"]}

    @property
    def revision(self):
        return int(self.do("kv/range", key=b"a")["header"]["revision"])

    def events(self, first, last):
        events = []
        with self._response("watch", {"create_request": {**EVERYTHING, "start_revision": first, "prev_kv": True}}) as r:
            while not events or int(events[-1]["kv"]["mod_revision"]) < last:
                result = json.loads(r.readline())["result"]
                assert not result.get("canceled"), result
                events += result.get("events", [])
        return events

    def save(self, file):
        run(program("etcdctl"), "--endpoints", self.member.endpoint, "--user=root:grüße", "snapshot", "save", file)
        return file


def fill(api):
    """Writes a history with a compaction in it, leases, users and roles. Returns the compacted revision."""
    dice = Random(1)
    for id in (*LEASES, 99):
        api.do("lease/grant", ID=id, TTL=3000 + id % 100)
    api.do("kv/put", key=b"large", value=dice.randbytes(100_000))
    for step in range(30):
        puts = [{"key": b"many/%d/%d" % (step % 20, number), "value": dice.randbytes(200)} for number in range(8)]
        api.do("kv/txn", success=[{"request_put": put} for put in puts])
        api.do("kv/put", key=b"\xff\0%d" % (step % 7), value=b"v" * (step % 3), lease=(0, 99, *LEASES)[step % 5])
        if step % 4 == 3:
            api.do("kv/deleterange", key=b"many/%d/" % (step % 20 - 1), range_end=b"many/%d0" % (step % 20 - 1))
        if step == 21:
            compacted = api.revision
    api.do("kv/compaction", revision=compacted, physical=True)
    api.do("lease/revoke", ID=99)
    api.do("auth/role/add", name="app")
    api.do("auth/role/grant", name="app", perm={"permType": "READWRITE", "key": b"many/", "range_end": b"many0"})
    api.do("auth/role/grant", name="app", perm={"permType": "READ", "key": b"large"})
    api.do("auth/user/add", name="cert", options={"no_password": True})
    for name, password, role in (("root", "grüße", "root"), ("ann", "se:cret", "app")):
        api.do("auth/user/add", name=name, password=password)
        api.do("auth/user/grant", user=name, role=role)
    api.do("auth/enable")
    return compacted


def everything(api, compacted):
    """All that a client can see."""
    seen = {"anonymous": isinstance(api.ask("kv/range", key=b"large"), str)}
    seen["logins"] = [
        isinstance(api.ask("auth/authenticate", name=name, password="x"), str) for name in ("ann", "cert")
    ]
    api.log_in("ann", "se:cret")
    seen["ann"] = [api.ask("kv/range", key=b"large", keys_only=True), api.ask("kv/put", key=b"large")]
    api.log_in("root", "grüße")
    seen["revision"] = revision = api.revision
    revisions = (compacted - 1, compacted, compacted + 1, revision - 1, revision, revision + 1)
    seen["keys"] = [api.ask("kv/range", **EVERYTHING, revision=one) for one in revisions]
    seen["events"] = api.events(compacted, revision) if revision > compacted else []
    seen["leases"] = sorted(one["ID"] for one in api.do("lease/leases")["leases"])
    for id in LEASES:
        lease = api.do("lease/timetolive", ID=id, keys=True)
        seen[id] = lease["grantedTTL"], sorted(lease.get("keys", [])), 2900 < int(lease["TTL"]) < 3200
    seen["users"] = {name: api.ask("auth/user/get", name=name) for name in api.do("auth/user/list")["users"]}
    seen["roles"] = {name: api.ask("auth/role/get", role=name) for name in api.do("auth/role/list")["roles"]}
    return seen


def status(done):
    return json.loads(done.stdout)


@pytest.mark.parametrize("version", VERSIONS)
def test_in_and_out_again(version, tmp_path):
    with etcd(version) as source:
        api = Api(source.members[0])
        compacted = fill(api)
        expected = everything(api, compacted)
        file = api.save(tmp_path / "etcd.db")
        api.member.stop()
        copy = shutil.copy(api.member.data_dir / "member/snap/db", tmp_path)
    theirs = status(run(tool("etcdutl", "3.6.5"), "snapshot", "status", file, "-w", "json"))
    assert status(etcdpyctl("snapshot", "status", file, "-w", "json")).items() <= theirs.items()

    with in_etcdpy(copy, "--skip-hash-check") as api:
        assert everything(api, compacted) == expected
    with in_etcdpy(file) as api:
        assert everything(api, compacted) == expected
        api.do("kv/put", key=b"new", value=b"in etcdpy")
        api.headers = {}
        expected = everything(api, compacted)
        assert api.member.put("/old", value="v2").status == 201
        back = api.save(tmp_path / "etcdpy.db")

    assert (
        status(run(tool("etcdutl", version), "snapshot", "status", back, "-w", "json"))["revision"]
        == expected["revision"]
    )
    with in_etcd(version, back) as api:
        assert everything(api, compacted) == expected
        api.do("kv/deleterange", key=b"many/", range_end=b"many0")
        api.do("kv/compaction", revision=api.revision, physical=True)  # bbolt rebalances our trees
        again = api.save(tmp_path / "again.db")
    with in_etcdpy(again) as api:
        assert api.member.get("/old").node["value"] == "v2"


def test_a_raised_revision_goes_both_ways(tmp_path):
    bump = ("--bump-revision", "1000000", "--mark-compacted")
    with Cluster(1, flags=["--bcrypt-cost=4"]) as source:
        api = Api(source.members[0])
        fill(api)
        api.log_in("root", "grüße")
        raised = api.revision + 1_000_000
        file = api.save(tmp_path / "first.db")
    with in_etcd("3.6.5", file, *bump) as api:
        expected = everything(api, raised)
        from_etcd = api.save(tmp_path / "etcd.db")
    assert expected["revision"] == raised
    with in_etcdpy(from_etcd) as api:
        assert everything(api, raised) == expected
    with in_etcdpy(file, *bump) as api:
        assert everything(api, raised) == expected
        ours = tmp_path / "etcdpy.db"
        etcdpyctl("--endpoints", api.member.endpoint, "--user=root:grüße", "snapshot", "save", "--format=etcd", ours)
    for version in VERSIONS:
        with in_etcd(version, ours) as api:
            assert everything(api, raised) == expected
