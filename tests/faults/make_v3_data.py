"""Creates a data directory and a backup with data and users of both APIs, for tests of later versions.

    python -m tests.faults.make_v3_data tests/fixtures/data-VERSION CHECKOUT

runs the release in CHECKOUT. It writes `data-VERSION.tar.xz`, and the member's responses to `data-VERSION.json`.
"""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
import tarfile
from base64 import b64decode, b64encode
from pathlib import Path
from typing import Any
from zlib import crc32

from tests.faults.make_data_dir import TEN_YEARS, write_everything
from tests.support.cluster import Answer, Cluster, Member, eventually
from tests.support.forking import ETCDPYCTL
from tests.support.v3_json import decoded, encoded

PASSWORDS = {"root": "secret", "ann": "se:cret \u2603"}
V2_ROOT = "Basic " + b64encode(b"root:secret").decode()
ALL = {"key": "\0", "range_end": "\0"}
MANY = {"key": "many/", "range_end": "many0"}


def request(member: Member, method: str, target: str, body: Any = None, authorization: str = V2_ROOT) -> Answer:
    headers = {"Authorization": authorization, "Content-Type": "application/json"}
    with contextlib.closing(member.connection()) as connection:
        connection.request(method, target, None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        return Answer(response.status, response.headers, response.read())


class V3:
    """A client of v3. It is v2's root until it logs in."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self.token = V2_ROOT

    def ask(self, path: str, **fields: Any) -> Answer:
        return request(self._member, "POST", f"/v3/{path}", encoded(fields), self.token)

    def __call__(self, path: str, **fields: Any) -> Any:
        """The response, with the revision in place of its header."""
        answer = self.ask(path, **fields)
        assert answer.status == 200, answer
        found = decoded(answer.json)
        return {**found, "header": int(found["header"]["revision"])}

    def log_in(self, name: str = "root") -> V3:
        self.token = self("auth/authenticate", name=name, password=PASSWORDS[name])["token"]
        return self


def write_users(member: Member, v3: V3) -> None:
    v3("auth/role/add", name="app")
    v3("auth/role/grant", name="app", perm={"permType": "READWRITE", "key": "app/", "range_end": "app0"})
    permissions = {"kv": {"read": ["/k/*"], "write": []}}
    assert request(member, "PUT", "/v2/auth/roles/app", {"role": "app", "permissions": permissions}).status == 201
    for name, role in (("root", "root"), ("ann", "app")):
        v3("auth/user/add", name=name, password=PASSWORDS[name])
        v3("auth/user/grant", user=name, role=role)
        user = {"user": name, "password": PASSWORDS[name], "roles": [role]}
        assert request(member, "PUT", f"/v2/auth/users/{name}", user).status < 300
    v3("auth/enable")
    assert request(member, "PUT", "/v2/auth/enable").status == 200


def write_history(v3: V3, name: str, lease: int) -> None:
    """Writes versions, a deletion, a transaction, a lease with a key, and a lease that has ended."""
    for id in (lease, lease + 1):
        v3("lease/grant", ID=id, TTL=TEN_YEARS)
        v3("kv/put", key=f"app/{name}/lease {id}", value="held", lease=id)
    v3("lease/revoke", ID=lease + 1)
    for number in range(4):
        v3("kv/put", key=f"app/{name}/{number % 2}", value=f"\u2603\0{number}")
    put, deletion = {"key": f"app/{name}/txn"}, {"key": f"app/{name}/1"}
    v3("kv/txn", success=[{"request_put": put}, {"request_delete_range": deletion}])


def write_refused_transaction(v3: V3) -> None:
    """It stays refused when a later version, which has another limit, applies the log."""
    comparisons = [{**MANY, "target": "VERSION", "result": "GREATER"}] * 127
    assert v3.ask("kv/txn", compare=comparisons, success=[{"request_put": {"key": "app/refused"}}]).status == 400


def state(member: Member) -> Any:
    """The responses that a backup keeps, and that don't depend on the time."""
    v3 = V3(member).log_in()
    leases = [v3("lease/timetolive", ID=lease["ID"], keys=True) for lease in v3("lease/leases")["leases"]]
    assert all(int(lease["TTL"]) > 86_400 for lease in leases)
    v2_keys = request(member, "GET", "/v2/keys/?recursive=true&sorted=true&quorum=true").body
    return {
        "v2 keys": json.loads(v2_keys, object_hook=lambda node: {**node, "ttl": None, "expiration": "ttl" in node}),
        "v2 users": request(member, "GET", "/v2/auth/users").json,
        "v3 keys": V3(member).log_in("ann")("kv/range", key="app/", range_end="app0")["kvs"],
        "v3 count": v3("kv/range", **ALL, count_only=True)["count"],
        "v3 leases": [[lease["ID"], lease["grantedTTL"], lease["keys"]] for lease in leases],
        "v3 users": {name: v3("auth/user/get", name=name)["roles"] for name in v3("auth/user/list")["users"]},
        "v3 role": v3("auth/role/get", role="app")["perm"],
    }


def history(v3: V3) -> Any:
    """The hash of each revision, or the status of its refusal."""
    last = v3("kv/range", key="a")["header"]
    answers = [v3.ask("kv/range", **ALL, revision=revision) for revision in range(1, last + 1)]
    return [_hash(answer.json.get("kvs", [])) if answer.status == 200 else answer.status for answer in answers]


def _hash(kvs: Any) -> int:
    """The HashKV of the releases up to 0.4."""
    crc = 1
    for kv in kvs:
        key, value = b64decode(kv["key"]), b64decode(kv.get("value", ""))
        numbers = [int(kv.get(name, 0)) for name in ("create_revision", "mod_revision", "version", "lease")]
        crc = crc32(b"%d %d %d %d %d %d " % (len(key), len(value), *numbers) + key + value, crc)
    return crc


def main() -> None:
    target, checkout = sys.argv[1:]
    python = ["env", f"PYTHONPATH={checkout}", sys.executable, "-P"]
    flags = ["--snapshot-count=60", "--bcrypt-cost=4"]
    with Cluster(1, flags=flags, program=[*python, "-m", "etcdpy"]) as cluster:
        member = cluster.members[0]
        v3 = V3(member)
        write_everything(member)
        write_users(member, v3)
        v3.log_in()
        for first in range(0, 2000, 100):
            v3("kv/txn", success=[{"request_put": {"key": f"many/{first + number}"}} for number in range(100)])
        write_history(v3, "snapshot", 1)
        v3("kv/compaction", revision=v3("kv/range", key="a")["header"] - 3)
        snapshots = member.data_dir / "member" / "snap"
        before = set(snapshots.glob("*.snap"))
        eventually(lambda: member.put("/filler", value="x") and set(snapshots.glob("*.snap")) - before, "a snapshot")
        write_history(V3(member).log_in("ann"), "log", 3)
        write_refused_transaction(v3)
        recorded = {"state": state(member), "history": history(v3), "token": v3.token}
        Path(f"{target}.json").write_text(json.dumps(recorded, ensure_ascii=False) + "\n")
        backup = cluster.directory / "backup.snap"
        login = ["--endpoints", member.endpoint, "--username", "root:secret"]
        subprocess.run([*python, ETCDPYCTL, *login, "snapshot", "save", backup], check=True)
        member.kill()
        with tarfile.open(f"{target}.tar.xz", "w:xz") as archive:
            archive.add(member.data_dir / "member", "member")
            archive.add(backup, backup.name)


if __name__ == "__main__":
    main()
