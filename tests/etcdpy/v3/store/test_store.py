"""The store and a simple model of it give the same answers, revisions, errors and watch events."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from etcdpy.v3.checks import check
from etcdpy.v3.commands import Compare, DeleteRange, Put, Range, Txn
from etcdpy.v3.errors import COMPACTED, RequestError
from etcdpy.v3.store import snapshot
from etcdpy.v3.store.ranges import RangeResult
from etcdpy.v3.store.record import Record
from etcdpy.v3.store.store import Store
from etcdpy.v3.store.transaction import DeleteResult, PutResult
from etcdpy.v3.store.watcher import Watcher
from tests.etcdpy.v3.store.model import SECOND, Model, Pair, Refused, within

# Few and related keys, so that operations affect each other.
keys = st.sampled_from([b"a", b"a\0", b"ab", b"b", b"ba", b"\xff"])
ends = st.sampled_from([b"", b"", b"\0", b"b", b"ac", b"c", b"a"])
values = st.sampled_from([b"", b"x", b"y"])
leases = st.sampled_from([0, 0, 0, 7, -8])
flags = st.booleans()
numbers = st.integers(0, 8)
bounds = st.sampled_from([0, 0, 0, 0, 2, 5, 9])


def built(kind: Callable[..., Any], *fields: st.SearchStrategy[Any]) -> st.SearchStrategy[Any]:
    return st.tuples(*fields).map(lambda row: kind(*row))


ranges = built(
    Range, keys, ends, st.integers(-1, 3), st.just(0), st.integers(0, 2), st.integers(0, 4), flags, flags,
    bounds, bounds, bounds, bounds,
)  # fmt: skip
puts = built(Put, keys, values, leases, flags)
keeping_puts = built(Put, keys, st.just(b""), st.just(0), flags, flags, flags)
deletions = built(DeleteRange, keys, ends, flags)
compares = st.one_of(
    built(Compare, keys, ends, st.sampled_from([0, 1, 2, 4]), st.integers(0, 3), numbers),
    built(Compare, keys, ends, st.just(3), st.integers(0, 3), values),
)


def txns(operations: st.SearchStrategy[Any]) -> st.SearchStrategy[Txn]:
    return built(
        Txn, st.lists(compares, max_size=2), st.lists(operations, max_size=4), st.lists(operations, max_size=2)
    )


single = st.one_of(ranges, puts, keeping_puts, deletions)
transactions = txns(st.one_of(single, single, txns(st.one_of(single, txns(single)))))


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
    """What a client knows. `seen` is the last revision that it knows completely."""

    def __init__(self, watcher: Watcher, seen: int) -> None:
        self.watcher = watcher
        self.seen = seen


class StoreMachine(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.now = 1_700_000_000 * SECOND
        self.store = Store()
        self.model = Model()
        self.watches: list[Watch] = []
        self.calls = 0

    @initialize(made=st.sets(keys))
    def begin_with_something(self, made: set[bytes]) -> None:
        for key in sorted(made):
            self.put(Put(key, b"x"))

    def both(self, operation: str, *args: Any) -> Any:
        answer = outcome(getattr(self.store, operation), *args)
        expected = outcome(getattr(self.model, operation), *args)
        self.model.commit()
        assert answer == expected
        return answer

    @rule(put=st.one_of(puts, keeping_puts))
    def put(self, put: Put) -> None:
        self.both("put", put)

    @rule(deletion=deletions)
    def delete_range(self, deletion: DeleteRange) -> None:
        self.both("delete_range", deletion)

    @rule(request=ranges, age=st.integers(-2, 12), from_now=flags)
    def read(self, request: Range, age: int, from_now: bool) -> None:
        revision = 0 if from_now else self.store.revision - age
        self.both("range", request._replace(revision=revision))

    @rule(txn=transactions, age=st.integers(-2, 12))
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

    @rule(age=st.integers(-1, 10))
    def compact(self, age: int) -> None:
        self.both("compact", self.store.revision - age)

    @rule(limit=st.integers(0, 4))
    def trim(self, limit: int) -> None:
        self.store.trim(limit)

    @rule(id=st.sampled_from([7, -8]), ttl=st.sampled_from([2, 5]))
    def grant(self, id: int, ttl: int) -> None:
        answer = outcome(lambda: self.store.grant_lease(id, ttl, self.now).ttl and None)
        if id in self.model.leases:
            assert answer == "etcdserver: lease already exists"
        else:
            self.model.leases[id] = (ttl, self.now + ttl * SECOND)

    @rule(id=st.sampled_from([7, -8]))
    def revoke(self, id: int) -> None:
        answer = outcome(self.store.revoke_lease, id)
        assert answer == outcome(self.model.revoke, id)
        self.model.commit()

    @rule(ids=st.lists(st.sampled_from([7, -8, 9]), max_size=2))
    def renew(self, ids: list[int]) -> None:
        ttls = [self.model.leases.get(id, (0, 0))[0] for id in ids]
        assert self.store.renew_leases(ids, self.now) == ttls
        for id, ttl in zip(ids, ttls, strict=True):
            if ttl:
                self.model.leases[id] = (ttl, self.now + ttl * SECOND)

    @rule(seconds=st.sampled_from([1, 3]), ids=st.permutations([7, -8, 9]))
    def wait_and_expire(self, seconds: int, ids: list[int]) -> None:
        self.now += seconds * SECOND
        due = [id for id, (_, deadline) in self.model.leases.items() if deadline <= self.now]
        assert sorted(self.store.keys.leases.due(self.now, 0, 0, 10)) == sorted(due)
        self.store.expire_leases(ids, self.now)
        for id in ids:
            if id in due:
                self.model.revoke(id)
                self.model.commit()

    @rule(key=keys, end=ends, age=st.integers(-2, 10), from_now=flags, options=st.tuples(flags, flags, flags))
    def watch(self, key: bytes, end: bytes, age: int, from_now: bool, options: tuple[bool, bool, bool]) -> None:
        start = 0 if from_now else max(1, self.store.revision - age)
        watcher = Watcher(key, end, start, self.called, *options)
        if end not in (b"", b"\0") and key >= end:
            assert outcome(self.store.watch, watcher) == "mvcc: watcher range is empty"
            return
        self.store.watch(watcher)
        self.watches.append(Watch(watcher, start - 1 if start else self.store.revision))

    def called(self) -> None:
        self.calls += 1

    @precondition(lambda self: self.watches)
    @rule(data=st.data(), revisions=st.sampled_from([1, 2, 100]), size=st.sampled_from([1, 10**6]))
    def read_events(self, data: st.DataObject, revisions: int, size: int) -> None:
        watch = data.draw(st.sampled_from(self.watches))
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
        events = []
        for revision in range(watch.seen + 1, until + 1):
            for key, pair in self.model.events[revision]:
                if within(key, watcher.key, watcher.end) and not (watcher.no_put if pair else watcher.no_delete):
                    is_known = watcher.prev_kv and revision > self.model.compacted and not (pair and pair.version == 1)
                    previous = self.model.states[revision - 1].get(key) if is_known else None
                    events.append((pair or Pair(key, b"", 0, revision, 0, 0), previous))
        return events

    @precondition(lambda self: self.watches)
    @rule(data=st.data())
    def unwatch(self, data: st.DataObject) -> None:
        self.end(data.draw(st.sampled_from(self.watches)))

    def end(self, watch: Watch) -> None:
        self.store.unwatch(watch.watcher)
        self.store.unwatch(watch.watcher)
        self.watches.remove(watch)

    @rule(luck=st.integers(0, 3))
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

    @invariant()
    def no_watcher_misses_an_event(self) -> None:
        for watch in self.watches:
            if not watch.watcher.unread:
                assert self.expected(watch, self.model.revision) == []

    @invariant()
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


TestStoreAgainstModel = StoreMachine.TestCase
TestStoreAgainstModel.settings = settings(max_examples=250, stateful_step_count=40)
