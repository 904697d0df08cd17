"""A slow, simple model of the versioned store: it keeps a copy of all keys for each revision.

Answers are tuples and dicts, and an error is the text that the client gets.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from etcdpy.server.v3.commands import Compare, DeleteRange, Put, Range, Txn

SECOND = 10**9


class Refused(Exception):
    pass


class Pair(NamedTuple):
    key: bytes
    value: bytes
    create: int
    mod: int
    version: int
    lease: int


Keys = dict[bytes, Pair]


def within(key: bytes, begin: bytes, end: bytes) -> bool:
    return key == begin if end == b"" else begin <= key and (end == b"\0" or key < end)


def compare(pair: Pair, target: int, result: int, operand: Any) -> bool:
    mine = (pair.version, pair.create, pair.mod, pair.value, pair.lease)[target]
    return bool((mine == operand, mine > operand, mine < operand, mine != operand)[result])


class Model:
    def __init__(self) -> None:
        self.states: dict[int, Keys] = {1: {}}
        self.events: dict[int, list[tuple[bytes, Pair | None]]] = {1: []}
        self.compacted = -1
        self.leases: dict[int, tuple[int, int]] = {}  # id -> (TTL, deadline)
        self.changes: list[tuple[bytes, Pair | None]] = []  # of the next revision

    @property
    def revision(self) -> int:
        return max(self.states)

    @property
    def visible(self) -> int:
        return self.revision + bool(self.changes)

    def now(self) -> Keys:
        """All keys, with the changes that aren't committed yet."""
        keys = dict(self.states[self.revision])
        for key, pair in self.changes:
            keys.pop(key, None)
            if pair:
                keys[key] = pair
        return keys

    def commit(self) -> None:
        if self.changes:
            keys = self.now()
            self.events[self.revision + 1] = self.changes
            self.states[self.revision + 1] = keys
            self.changes = []

    def range(self, r: Range) -> Any:
        if r.revision > self.visible:
            raise Refused("etcdserver: mvcc: required revision is a future revision")
        if 0 < r.revision < self.compacted:
            raise Refused("etcdserver: mvcc: required revision has been compacted")
        keys = self.states[r.revision] if 0 < r.revision <= self.revision else self.now()
        pairs = [keys[key] for key in sorted(keys) if within(key, r.key, r.end)]
        count = len(pairs)
        is_plain = not (r.sort_order or r[8:12] != (0, 0, 0, 0))
        if is_plain and r.limit > 0:
            pairs = pairs[: r.limit + 1]
        pairs = [p for p in pairs if r.min_mod_revision <= p.mod <= (r.max_mod_revision or p.mod)]
        pairs = [p for p in pairs if r.min_create_revision <= p.create <= (r.max_create_revision or p.create)]
        by = ("key", "version", "create", "mod", "value")[r.sort_target]
        pairs.sort(key=lambda pair: getattr(pair, by), reverse=r.sort_order == 2)
        if r.count_only:
            return ("range", self.visible, [], count, False)
        is_cut = 0 < r.limit < len(pairs)
        return ("range", self.visible, pairs[: r.limit] if is_cut else pairs, count, is_cut)

    def put(self, p: Put) -> Any:
        old = self.now().get(p.key)
        if p.lease and p.lease not in self.leases:
            raise Refused("etcdserver: requested lease not found")
        if (p.ignore_value or p.ignore_lease) and old is None:
            raise Refused("etcdserver: key not found")
        value = old.value if old and p.ignore_value else p.value
        lease = old.lease if old and p.ignore_lease else p.lease
        revision = self.revision + 1
        create, version = (old.create, old.version + 1) if old else (revision, 1)
        self.changes.append((p.key, Pair(p.key, value, create, revision, version, lease)))
        return ("put", revision, old if p.prev_kv else None)

    def delete_range(self, d: DeleteRange) -> Any:
        keys = self.now()
        gone = [keys[key] for key in sorted(keys) if within(key, d.key, d.end)]
        self.changes += [(pair.key, None) for pair in gone]
        return ("delete", self.visible, len(gone), gone if d.prev_kv else [])

    def holds(self, keys: Keys, c: Compare) -> bool:
        pairs = [pair for key, pair in keys.items() if within(key, c.key, c.end)]
        if not pairs:
            return c.target != 3 and compare(Pair(b"", b"", 0, 0, 0, 0), c.target, c.result, c.operand)
        return all(compare(pair, c.target, c.result, c.operand) for pair in pairs)

    def txn(self, t: Txn) -> Any:
        """If an operation fails, nothing has changed. But then the text may be that of another operation's error."""
        before = self.states[self.revision]
        try:
            succeeded, answers = self.run(t, before)
        except Refused:
            self.changes = []
            raise
        return ("txn", self.visible, succeeded, answers)

    def run(self, t: Txn, before: Keys) -> Any:
        succeeded = all(self.holds(before, c) for c in t.compares)
        answers = []
        for operation in t.success if succeeded else t.failure:
            if isinstance(operation, Txn):
                answers.append(("txn", 0, *self.run(operation, before)))
            elif isinstance(operation, Range):
                if operation.revision > self.revision:
                    raise Refused("etcdserver: mvcc: required revision is a future revision")
                if operation.revision < min(0, self.compacted):  # only in a transaction, as in etcd
                    raise Refused("etcdserver: mvcc: required revision has been compacted")
                answers.append(self.range(operation))
            else:
                answers.append(self.put(operation) if isinstance(operation, Put) else self.delete_range(operation))
        return succeeded, answers

    def compact(self, revision: int) -> None:
        if revision <= self.compacted:
            raise Refused("etcdserver: mvcc: required revision has been compacted")
        if revision > self.revision:
            raise Refused("etcdserver: mvcc: required revision is a future revision")
        self.compacted = revision

    def revoke(self, id: int) -> None:
        if id not in self.leases:
            raise Refused("etcdserver: requested lease not found")
        self.changes = [(key, None) for key, pair in sorted(self.now().items()) if pair.lease == id]
        del self.leases[id]
