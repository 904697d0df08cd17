"""Real etcd 3.4 to 3.7, data of every kind for them, and all that a client can see of it."""

import base64
import contextlib
import json
import subprocess
import zlib
from random import Random

from tests.support import forking
from tests.support.cluster import Cluster, clean_environment
from tests.support.programs import program

VERSIONS = ("3.4", "3.5.36", "3.6.5", "3.7.5")
EVERYTHING = {"key": b"\0", "range_end": b"\0"}
NO_FSYNC = "--unsafe-no-fsync"
"""Saves time, and loses nothing when a process is killed."""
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
    return Cluster(1, program=[tool("etcd", version)], flags=[NO_FSYNC, "--bcrypt-cost=4"], **options)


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


def tree(*tops):
    """The mode of everything in these directories, and a hash of each file."""
    paths = [path for top in tops for path in (top, *top.rglob("*"))]
    return {path: (path.stat().st_mode, path.is_file() and zlib.crc32(path.read_bytes())) for path in paths}
