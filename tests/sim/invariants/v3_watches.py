"""The promises of watches in the v3 API (etcd, tests/robustness/validate/watch.go): a watch gets exactly the events of
its keys, in order, with all events of a revision together and the right pair before. After a break it continues with
the next revision at any member, or learns that this revision was compacted. Also, all members have the same history,
and no acknowledged write is missing in it."""

from __future__ import annotations

import zlib
from collections.abc import Sequence
from random import Random
from typing import Any

from cluster.state_machine import Position
from etcdpy.server.v3.commands import Op
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.store.watcher import Watcher
from raft.messages import Snapshot

RANGES = ((b"a", b""), (b"a", b"c"), (b"\0", b"\0"), (b"\0", b"\0"), (b"c", b"\0"))
BREAK_EVERY = 200
"""The average number of steps between two interrupted watches."""
HASH_EVERY = 16
NAME = "v3 watches"

_Pair = tuple[bytes, bytes, int, int, int]
"""Key, value, create revision, version, lease."""


def _pair(record: Any) -> _Pair:
    return record.key, record.value, record.create_revision, record.version, record.lease


class _Follower:
    """`known` is the revision up to which it knows everything."""

    def __init__(self, key: bytes, end: bytes) -> None:
        self.key = key
        self.end = end
        self.known = 0
        self.member: Any = None
        self.watcher: Any = None
        self.rests_until = 0

    def wants(self, key: bytes) -> bool:
        return self.key == key if not self.end else self.key <= key and (self.end == b"\0" or key < self.end)

    def __str__(self) -> str:
        return f"the v3 watch from {self.key!r} to {self.end!r} at {self.member}"


class V3Watches:
    def __init__(self, watch: Any) -> None:
        self._world = watch.world
        self._random = Random(f"{watch.world.seed}/v3 watches")
        self._followers = [_Follower(*one) for one in RANGES] if watch.world.plan.has_v3 else []
        self._breaks_at = BREAK_EVERY
        self._events: dict[int, list[_Pair]] = {1: []}
        self._acknowledged: dict[int, tuple[bytes, bytes]] = {}
        self._seen: dict[Any, int] = {}
        self._hashes: dict[int, int] = {}

    # The history of all members

    def applied(self, member: Any, commands: Sequence[Any], position: Position, results: Sequence[Any]) -> None:
        self._learn(member)
        if self._followers and position.raft_index % HASH_EVERY == 0:
            self._compare(member, position.raft_index)

    def restored(self, member: Any, snapshot: Snapshot) -> None:
        self._seen[member] = 0
        self._learn(member)
        if self._followers and snapshot.index > 0:
            self._compare(member, snapshot.index)

    def _learn(self, member: Any) -> None:
        keys = member.v3.store.keys
        first = max(self._seen.get(member, 0) + 1, keys.compacted, keys.history.first)
        self._seen[member] = keys.revision
        for revision in range(first, keys.revision + 1):
            found = [_pair(record) for record in keys.history.at(revision)]
            if self._events.setdefault(revision, found) != found:
                text = f"{member} has {found} at revision {revision}, another member {self._events[revision]}"
                self._world.fail(NAME, text)

    def values_at(self, revision: int) -> dict[bytes, bytes]:
        """The keys at a revision, from the events alone."""
        newest = {pair[0]: pair for number in range(1, revision + 1) for pair in self._events[number]}
        return {key: pair[1] for key, pair in newest.items() if pair[3]}

    def _compare(self, member: Any, raft_index: int) -> None:
        found = zlib.crc32(b"".join((*member.v3.dump_store(), *member.v3.dump())))
        if self._hashes.setdefault(raft_index, found) != found:
            self._world.fail(NAME, f"{member} has another state than others at raft index {raft_index}")

    def v3_answered(self, command: Any, asked_ns: int, result: Any) -> None:
        if command[-1] == Op.PUT and not isinstance(result, Exception):
            self._acknowledged[result.revision] = command[0], command[1]

    # Watches

    def after_step(self, member: Any, raft: Any) -> None:
        for follower in self._followers:
            if follower.member is member:
                self._read(follower)
            elif follower.member is None and follower.rests_until <= self._world.step:
                self._connect(follower)
        if self._followers and self._world.step >= self._breaks_at:
            self._breaks_at = self._world.step + self._random.randrange(2 * BREAK_EVERY)
            self._leave(self._random.choice(self._followers), self._random.choice((0, 300, 2000)))

    def _connect(self, follower: _Follower) -> None:
        """The member may be behind. Then the watch begins in its future."""
        if running := self._world.running():
            follower.member = self._random.choice(running)
            follower.watcher = Watcher(follower.key, follower.end, follower.known + 1, lambda: None, prev_kv=True)
            follower.member.v3.store.watch(follower.watcher)
            self._read(follower)

    def _leave(self, follower: _Follower, steps: int) -> None:
        if follower.member is not None:
            follower.member.v3.store.unwatch(follower.watcher)
            follower.member = None
            follower.rests_until = self._world.step + steps

    def _read(self, follower: _Follower) -> None:
        store, watcher = follower.member.v3.store, follower.watcher
        while watcher.unread:
            try:
                read = store.read_events(watcher)
            except RequestError as refusal:
                if follower.known + 1 > store.keys.compacted:
                    self._world.fail(NAME, f"{follower} gets {refusal} for revision {follower.known + 1}")
                follower.known = store.keys.compacted - 1
                self._leave(follower, 0)
                return
            self._check(follower, read.events, read.revision)
        self._check(follower, [], store.revision)

    def _check(self, follower: _Follower, events: Sequence[Any], revision: int) -> None:
        """The follower knows everything up to this revision now."""
        got = [(event.record.mod_revision, _pair(event.record)) for event in events]
        expected = [
            (number, pair)
            for number in range(follower.known + 1, revision + 1)
            for pair in self._events[number]
            if follower.wants(pair[0])
        ]
        if got != expected:
            self._world.fail(NAME, f"{follower} gets {got} up to revision {revision}, and not {expected}")
        for event in events:
            before = event.previous and _pair(event.previous)
            if event.record.mod_revision > follower.member.v3.store.keys.compacted and before != self._before(
                event.record
            ):
                self._world.fail(
                    NAME, f"{follower} gets {before} as the pair before revision {event.record.mod_revision}"
                )
        follower.known = max(follower.known, revision)

    def _before(self, record: Any) -> _Pair | None:
        for revision in range(record.mod_revision - 1, 0, -1):
            for pair in self._events[revision]:
                if pair[0] == record.key:
                    return pair if pair[3] else None
        return None

    def died(self, member: Any) -> None:
        self._seen.pop(member, None)
        for follower in self._followers:
            if follower.member is member:
                follower.member = None

    def at_end(self) -> None:
        for follower in self._followers:
            if follower.member is not None:
                self._read(follower)
        for revision, (key, value) in self._acknowledged.items():
            if (key, value) not in [pair[:2] for pair in self._events[revision]]:
                self._world.fail(NAME, f"the acknowledged write of {key!r} at revision {revision} is lost")
