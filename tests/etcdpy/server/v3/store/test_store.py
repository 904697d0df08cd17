"""The store and a simple model of it give the same answers, revisions, errors and watch events."""

from __future__ import annotations

from collections.abc import Callable
from itertools import permutations, product
from typing import Any

from etcdpy.server.v3.checks import check
from etcdpy.server.v3.commands import Compare, DeleteRange, Put, Range, Txn
from etcdpy.server.v3.errors import COMPACTED, RequestError
from etcdpy.server.v3.store import snapshot
from etcdpy.server.v3.store.ranges import RangeResult
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.store import Store
from etcdpy.server.v3.store.transaction import DeleteResult, PutResult
from etcdpy.server.v3.store.watcher import Watcher
from tests.etcdpy.server.v3.store.model import SECOND, Model, Pair, Refused, within
from tests.support.random_steps import Choices, built, lists, one_of, rule, run_random_steps

# Few and related keys, so that operations affect each other.
keys = [b"a", b"a\0", b"ab", b"b", b"ba", b"\xff"]
ends = [b"", b"", b"\0", b"b", b"ac", b"c", b"a"]
values = [b"", b"x", b"y"]
leases = [0, 0, 0, 7, -8]
flags = [False, True]
numbers = range(9)
bounds = [0, 0, 0, 0, 2, 5, 9]

ranges = built(
    Range, keys, ends, range(-1, 4), [0], range(3), range(5), flags, flags,
    bounds, bounds, bounds, bounds,
)  # fmt: skip
puts = built(Put, keys, values, leases, flags)
keeping_puts = built(Put, keys, [b""], [0], flags, flags, flags)
deletions = built(DeleteRange, keys, ends, flags)
compares = one_of(
    built(Compare, keys, ends, [0, 1, 2, 4], range(4), numbers),
    built(Compare, keys, ends, [3], range(4), values),
)


def txns(operations: Choices) -> Choices:
    return built(Txn, lists(compares, longest=2), lists(operations, longest=4), lists(operations, longest=2))


single = one_of(ranges, puts, keeping_puts, deletions)
transactions = txns(one_of(single, single, txns(one_of(single, txns(single)))))


def outcome(operation: Callable[..., Any], *args: Any) -> Any:
    """The result of the operation, or the text of its error."""
    try:
        return plain(operation(*args))
    except (RequestError, Refused) as refused:
        return str(refused)


def plain(result: Any) -> Any:
    """The result in the model's format."""
    if isinstance(result, Record):
        numbers = (result.create_revision, result.mod_revision, result.version, result.lease)
        return Pair(result.key, result.value, *numbers)
    if isinstance(result, RangeResult):
        return ("range", result.revision, [plain(record) for record in result.records], result.count, result.more)
    if isinstance(result, PutResult):
        return ("put", result.revision, plain(result.previous))
    if isinstance(result, DeleteResult):
        return ("delete", result.revision, result.deleted, [plain(record) for record in result.previous])
    if result is None or isinstance(result, (tuple, list)):
        return result
    return ("txn", result.revision, result.succeeded, [plain(response) for response in result.responses])


class Watch:
    """What a client knows. `seen` is the last revision that it knows completely. `compacted` is from its beginning."""

    def __init__(self, watcher: Watcher, seen: int, compacted: int) -> None:
        self.compacted = compacted
        self.watcher = watcher
        self.seen = seen


class StoreMachine:
    def __init__(self) -> None:
        self.now = 1_700_000_000 * SECOND
        self.store = Store()
        self.model = Model()
        self.watches: list[Watch] = []
        self.calls = 0

    @rule(made=lists(keys, longest=8))
    def begin_with_something(self, made: list[bytes]) -> None:
        for key in made:
            self.put(Put(key, b"x"))

    def both(self, operation: str, *args: Any) -> Any:
        answer = outcome(getattr(self.store, operation), *args)
        expected = outcome(getattr(self.model, operation), *args)
        self.model.commit()
        assert answer == expected
        return answer

    @rule(put=one_of(puts, keeping_puts))
    def put(self, put: Put) -> None:
        self.both("put", put)

    @rule(deletion=deletions)
    def delete_range(self, deletion: DeleteRange) -> None:
        self.both("delete_range", deletion)

    @rule(request=ranges, age=range(-2, 13), from_now=flags)
    def read(self, request: Range, age: int, from_now: bool) -> None:
        revision = 0 if from_now else self.store.revision - age
        self.both("range", request._replace(revision=revision))

    @rule(txn=transactions, age=range(-2, 13))
    def transaction(self, txn: Txn, age: int) -> None:
        txn = at_revision(txn, self.store.revision - age)
        try:
            check(txn)
        except RequestError:
            return
        before = self.store.revision
        answer = outcome(self.store.txn, txn)
        expected = outcome(self.model.txn, txn)
        self.model.commit()
        if isinstance(expected, str):
            assert isinstance(answer, str)
            assert self.store.revision == before
        else:
            assert answer == expected

    @rule(age=range(-1, 11))
    def compact(self, age: int) -> None:
        self.both("compact", self.store.revision - age)

    @rule(limit=range(5))
    def trim(self, limit: int) -> None:
        self.store.trim(limit)

    @rule(id=[7, -8], ttl=[2, 5])
    def grant(self, id: int, ttl: int) -> None:
        answer = outcome(lambda: self.store.grant_lease(id, ttl, self.now).ttl and None)
        if id in self.model.leases:
            assert answer == "etcdserver: lease already exists"
        else:
            self.model.leases[id] = (ttl, self.now + ttl * SECOND)

    @rule(id=[7, -8])
    def revoke(self, id: int) -> None:
        answer = outcome(self.store.revoke_lease, id)
        assert answer == outcome(self.model.revoke, id)
        self.model.commit()

    @rule(ids=lists([7, -8, 9], longest=2))
    def renew(self, ids: list[int]) -> None:
        ttls = [self.model.leases.get(id, (0, 0))[0] for id in ids]
        assert self.store.renew_leases(ids, self.now) == ttls
        for id, ttl in zip(ids, ttls, strict=True):
            if ttl:
                self.model.leases[id] = (ttl, self.now + ttl * SECOND)

    @rule(seconds=[1, 3], ids=list(permutations([7, -8, 9])))
    def wait_and_expire(self, seconds: int, ids: tuple[int, ...]) -> None:
        self.now += seconds * SECOND
        due = [id for id, (_, deadline) in self.model.leases.items() if deadline <= self.now]
        assert sorted(self.store.keys.leases.due(self.now, 0, 0, 10)) == sorted(due)
        self.store.expire_leases(ids, self.now)
        for id in ids:
            if id in due:
                self.model.revoke(id)
                self.model.commit()

    @rule(key=keys, end=ends, age=range(-2, 11), from_now=flags, options=list(product(flags, repeat=3)))
    def watch(self, key: bytes, end: bytes, age: int, from_now: bool, options: tuple[bool, bool, bool]) -> None:
        start = 0 if from_now else max(1, self.store.revision - age)
        watcher = Watcher(key, end, start, self.called, *options)
        if end not in (b"", b"\0") and key >= end:
            assert outcome(self.store.watch, watcher) == "mvcc: watcher range is empty"
            return
        self.store.watch(watcher)
        self.watches.append(Watch(watcher, start - 1 if start else self.store.revision, self.model.compacted))

    def called(self) -> None:
        self.calls += 1

    @rule(choice=range(60), revisions=[1, 2, 100], size=[1, 10**6])
    def read_events(self, choice: int, revisions: int, size: int) -> None:
        if not self.watches:
            return
        watch = self.watches[choice % len(self.watches)]
        watcher = watch.watcher
        try:
            read = self.store.watches.read(watcher, self.store.keys, revisions, size)
        except RequestError as refused:
            assert refused.kind == COMPACTED  # noqa: PT017
            assert watch.seen < self.model.compacted
            self.end(watch)
            return
        got = [(plain(event.record), plain(event.previous)) for event in read.events]
        assert got == self.expected(watch, read.revision)
        assert all(record.mod >= watcher.start for record, _ in got)
        watch.seen = max(watch.seen, read.revision)

    def expected(self, watch: Watch, until: int) -> list[Any]:
        watcher = watch.watcher
        events, forgotten = [], max(watch.compacted, self.store.keys.cut)
        for revision in range(watch.seen + 1, until + 1):
            for key, pair in self.model.events[revision]:
                if within(key, watcher.key, watcher.end) and not (watcher.no_put if pair else watcher.no_delete):
                    is_known = watcher.prev_kv and revision > forgotten and not (pair and pair.version == 1)
                    previous = self.model.states[revision - 1].get(key) if is_known else None
                    events.append((pair or Pair(key, b"", 0, revision, 0, 0), previous))
        return events

    @rule(choice=range(60))
    def unwatch(self, choice: int) -> None:
        if self.watches:
            self.end(self.watches[choice % len(self.watches)])

    def end(self, watch: Watch) -> None:
        self.store.unwatch(watch.watcher)
        self.store.unwatch(watch.watcher)
        self.watches.remove(watch)

    @rule(luck=range(4))
    def load_snapshot(self, luck: int) -> None:
        """The watches stay, as when a member gets a snapshot from the leader."""
        if luck:
            return
        before = b"".join(snapshot.dump(self.store.keys))
        loaded = snapshot.load(before[at : at + 7] for at in range(0, len(before), 7))
        assert b"".join(snapshot.dump(loaded)) == before
        while self.store.trim(2):
            pass
        assert b"".join(snapshot.dump(self.store.keys)) == before
        assert loaded.living_bytes == self.store.keys.living_bytes
        assert loaded.bytes <= self.store.keys.bytes  # which still has the deletions of keys that exist again
        self.store.restore(loaded)

    def check(self) -> None:
        self.no_watcher_misses_an_event()
        self.bookkeeping_agrees()

    def no_watcher_misses_an_event(self) -> None:
        for watch in self.watches:
            if not watch.watcher.unread:
                assert self.expected(watch, self.model.revision) == []

    def bookkeeping_agrees(self) -> None:
        keys = self.store.keys
        assert keys.revision == self.model.revision == keys.history.last
        assert keys.compacted == self.model.compacted
        assert self.store.watches.count == len(self.watches)
        attached = {lease.id: lease.keys for lease in keys.leases}
        pairs = self.model.states[self.model.revision].values()
        assert attached == {id: {pair.key for pair in pairs if pair.lease == id} for id in self.model.leases}


def at_revision(txn: Txn, revision: int) -> Txn:
    """Some reads of a transaction read an old revision."""

    def changed(operation: Any) -> Any:
        if isinstance(operation, Txn):
            return at_revision(operation, revision)
        if isinstance(operation, Range) and operation.keys_only:
            return operation._replace(revision=revision)
        return operation

    return txn._replace(success=[changed(one) for one in txn.success], failure=[changed(one) for one in txn.failure])


def test_the_store_behaves_like_its_model() -> None:
    run_random_steps(StoreMachine, runs=400, length=60)
