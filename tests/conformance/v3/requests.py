"""Random requests for the v3 API. There are few keys, so that the requests affect each other."""

from __future__ import annotations

import json
import random
from base64 import b64encode
from collections.abc import Callable
from typing import Any, NamedTuple

KEYS = (b"a", b"a\0", b"ab", b"b", b"ba", b"\xff", b"")
ENDS = (b"", b"", b"", b"\0", b"b", b"ac", b"c", b"a")
VALUES = (b"", b"x", b"y", b"\x00\xff")
LEASES = (7, 8, 1 << 40)
TTLS = (1000, 2000, 9_000_000_001)
BOUNDS = ("min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision")
USERS = ("root", "ann", "bob", "")
ROLES = ("root", "app", "other", "")
PASSWORDS = ("p", "q", "")
MALFORMED = (
    "", " ", "{", "x", "[]", "5", '"a"', '{"key":5}', '{"key":"Y"}', '{"key":"Y Q="}', '{"key":null}',
    '{"key":"YQ==","limit":"x"}', '{"key":"YQ==","limit":1.5}', '{"key":"YQ==","limit":"5"}', '{"key":"YQ==","nope":1}',
    '{"key":"YQ==","limit":99999999999999999999}', '{"key":"YQ==","serializable":1}', '{"key":"YQ=="} trailing',
    '{"key":"YQ==",}', '{"key":"YQ==","sortOrder":"DESCEND"}', '{"key":"-/8="}',
    '{"key":"YQ==","limit":""}', '{"key":"YQ==","limit":true}', '{"key":"YQ==","compare":5}',
    '{"key":"YQ="}', '{"key":"YWFh="}', '{"key":"YQ==YQ=="}', '{"key":"YQ=a"}', '{"a":tru', '{"a":1.}', "\f",
    '{"key":"YQ==","sort_order":true}',
)  # fmt: skip
AS_IN_3_5 = (
    "null", '{"key":"YQ==","rangeEnd":"Yg==","range_end":"AA=="}', '{"key":"YQ==","limit":" 5"}',
    '{"key":"YQ==","sort_order":"UP"}',
)  # fmt: skip
"""The versions of etcd disagree. etcdpy accepts what one of them accepts, but 3.7 also ignores a misspelled enum."""

AS_IN_3_7 = (
    '{"key":"YQ"}', '{"key":"_w=="}', '{"key":"YQ==","sort_order":7}', '{"key":"YQ==","sort_order":1.0}',
    *(f'{{"key":"AA==","range_end":"AA==","limit":{limit}}}' for limit in ("1.0", '"1e2"', "20e-1", "0.2E+1")),
)  # fmt: skip


class Ask(NamedTuple):
    path: str
    body: str


class Generator:
    """`revision` is the present one. The caller updates it, so that old and future revisions are asked for."""

    def __init__(self, seed: int, *, empty_ranges: bool = True) -> None:
        """Whether a user may read an empty range depends on the shape of a tree in etcd, so this can't be compared."""
        self._empty_ranges = empty_ranges
        self._random = random.Random(seed)
        self.revision = 1
        self._kinds: tuple[tuple[int, Callable[[], Ask]], ...] = (
            (20, self._put),
            (20, self._range),
            (8, self._delete),
            (16, self._txn),
            (2, self._compact),
            (8, self._lease),
            (3, self._malformed),
            (8, self._auth),
            (3, self._watch),
            (3, self._maintenance),
        )

    def next(self) -> Ask:
        weights = [weight for weight, _ in self._kinds]
        [(_, make)] = self._random.choices(self._kinds, weights)
        return make()

    def _one_of(self, *values: Any) -> Any:
        return self._random.choice(values)

    def _encoded(self, values: tuple[bytes, ...]) -> str:
        return b64encode(self._random.choice(values)).decode()

    def _maybe(self, **fields: Any) -> dict[str, Any]:
        """Some of the fields."""
        return {name: value for name, value in fields.items() if self._random.random() < 0.3}

    def _keys(self) -> dict[str, str]:
        """A single key, or a range."""
        key, end = self._random.choice(KEYS), self._random.choice(ENDS)
        if not self._empty_ranges and end != b"\0" and end <= key:
            end = b""
        return {"key": b64encode(key).decode(), "range_end": b64encode(end).decode()}

    def _put_fields(self) -> dict[str, Any]:
        flags = self._maybe(prev_kv=True, lease=self._one_of(*LEASES, 0), ignore_value=True, ignore_lease=True)
        if self._random.random() < 0.8:
            flags = {name: value for name, value in flags.items() if not name.startswith("ignore")}
        return {"key": self._encoded(KEYS), "value": self._encoded(VALUES), **flags}

    def _range_fields(self, *, in_txn: bool = False) -> dict[str, Any]:
        bound = self._random.randrange(0, self.revision + 2)
        return {
            **self._keys(),
            **self._maybe(
                limit=self._one_of(-1, 0, 1, 2, 3),
                revision=self.revision + self._one_of(-3, -1, 0, 1) if not in_txn or self._one_of(0, 1) else -1,
                sort_order=self._one_of("NONE", "ASCEND", "DESCEND", 1),
                sort_target=self._one_of("KEY", "VERSION", "CREATE", "MOD", "VALUE"),
                serializable=True,
                keys_only=True,
                count_only=self._one_of(True, False),
            ),
            **self._one_of({}, {self._one_of(*BOUNDS): self._one_of(bound, str(bound), -1)}),
        }

    def _delete_fields(self) -> dict[str, Any]:
        return {**self._keys(), **self._maybe(prev_kv=True)}

    def _txn_fields(self, depth: int = 0) -> dict[str, Any]:
        def operation() -> dict[str, Any]:
            match self._random.randrange(9 if depth < 2 else 8):
                case 0 | 1 | 2:
                    return {"request_put": self._put_fields()}
                case 3 | 4 | 5:
                    return {"request_range": self._range_fields(in_txn=True)}
                case 6 | 7:
                    return {"request_delete_range": self._delete_fields()}
            return {"request_txn": self._txn_fields(depth + 1)}

        def operations() -> list[Any]:
            return [operation() for _ in range(self._random.randrange(3))]

        return {
            "compare": [self._compare() for _ in range(self._random.randrange(3))],
            "success": operations(),
            "failure": operations(),
        }

    def _compare(self) -> dict[str, Any]:
        target = self._one_of("VERSION", "CREATE", "MOD", "VALUE", "LEASE")
        number = self._one_of(0, 1, 2, self.revision)
        operand = {
            "VERSION": {"version": number},
            "CREATE": {"create_revision": number},
            "MOD": {"mod_revision": str(number)},
            "VALUE": {"value": self._encoded(VALUES)},
            "LEASE": {"lease": self._one_of(*LEASES)},
        }[target]
        result = {"result": self._one_of("EQUAL", "GREATER", "LESS", "NOT_EQUAL")}
        return {**self._keys(), "target": target, **result, **operand}

    def _put(self) -> Ask:
        return Ask("kv/put", json.dumps(self._put_fields()))

    def _range(self) -> Ask:
        return Ask("kv/range", json.dumps(self._range_fields()))

    def _delete(self) -> Ask:
        return Ask("kv/deleterange", json.dumps(self._delete_fields()))

    def _txn(self) -> Ask:
        return Ask("kv/txn", json.dumps(self._txn_fields()))

    def _compact(self) -> Ask:
        return Ask(
            "kv/compaction", json.dumps({"revision": self.revision + self._one_of(-9, -5, -2, 1), "physical": True})
        )

    def _lease(self) -> Ask:
        id = self._one_of(*LEASES)
        path, fields = self._one_of(
            ("lease/grant", {"ID": id, "TTL": self._one_of(*TTLS)}),
            ("lease/grant", {"ID": id, "TTL": 1000}),
            ("lease/revoke", {"ID": id}),
            ("kv/lease/revoke", {"ID": str(id)}),
            ("lease/keepalive", {"ID": id}),
            ("lease/timetolive", {"ID": id, "keys": True}),
            ("lease/leases", {}),
        )
        return Ask(path, json.dumps(fields))

    def _watch(self) -> Ask:
        options = self._maybe(prev_kv=True, watch_id=5, fragment=True, filters=[self._one_of("NOPUT", "NODELETE")])
        start = self._one_of(-1, 0, 1, *range(self.revision - 6, self.revision + 2))
        return Ask("watch", json.dumps({"create_request": {**self._keys(), "start_revision": start, **options}}))

    def _maintenance(self) -> Ask:
        path, fields = self._one_of(
            ("maintenance/hash", {}),
            ("maintenance/hashkv", {"revision": self._one_of(0, 1, self.revision - 1, self.revision + 1)}),
            ("maintenance/alarm", {}),
            ("maintenance/alarm", {"action": "DEACTIVATE", "memberID": 5, "alarm": "NOSPACE"}),
            ("maintenance/transfer-leadership", {"targetID": 5}),
            ("cluster/member/add", {"peerURLs": self._one_of([], ["nowhere"])}),
            ("cluster/member/remove", {"ID": 5}),
            ("cluster/member/promote", {"ID": 5}),
            ("cluster/member/update", {"ID": 5, "peerURLs": ["http://127.0.0.1:1"]}),
        )
        return Ask(path, json.dumps(fields))

    def _malformed(self) -> Ask:
        return Ask(self._one_of("kv/range", "kv/put", "kv/txn"), self._one_of(*MALFORMED, *AS_IN_3_7))

    def _auth(self) -> Ask:
        user, role, password = self._one_of(*USERS), self._one_of(*ROLES), self._one_of(*PASSWORDS)
        keys = self._keys()
        permission = {"permType": self._one_of("READ", "WRITE", "READWRITE"), **keys}
        path, fields = self._one_of(
            ("user/add", {"name": user, "password": password, **self._maybe(options={"no_password": True})}),
            ("user/get", {"name": user}),
            ("user/list", {}),
            ("user/delete", {"name": user}),
            ("user/changepw", {"name": user, "password": "q"}),
            ("user/grant", {"user": user, "role": role}),
            ("user/revoke", {"name": user, "role": role}),
            ("role/add", {"name": role}),
            ("role/get", {"role": role}),
            ("role/list", {}),
            ("role/delete", {"role": role}),
            ("role/grant", {"name": role, "perm": permission}),
            ("role/grant", {"name": role}),
            ("role/revoke", {"role": role, **keys}),
            ("authenticate", {"name": user, "password": password}),
            ("status", {}),
        )
        return Ask(f"auth/{path}", json.dumps(fields))
