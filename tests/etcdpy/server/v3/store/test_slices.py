"""Reads in slices and searches in large revisions give the model's results, whatever happens between their steps."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from etcdpy.server.v3.commands import Compare, CompareResult, CompareTarget, DeleteRange, Put, Range, Txn
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.store import slices
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.sorted_records import SortedRecords
from etcdpy.server.v3.store.store import Store
from etcdpy.server.v3.store.watcher import Watcher
from tests.etcdpy.server.v3.store.model import Model, within
from tests.etcdpy.server.v3.store.test_store import plain
from tests.support.permutations import long_after

KEYS = [b"%03d" % number for number in range(400)]


class Both:
    """A store and its model, with large and small revisions, and with a key of many versions."""

    def __init__(self, seed: int) -> None:
        self.draw, self.store, self.model = Random(seed), Store(), Model()

    def span(self) -> tuple[bytes, bytes]:
        first, last = sorted(self.draw.sample(KEYS, 2))
        prefix = first[: self.draw.randint(1, 2)]
        spans = [(first, last), (first, b"\0"), (first, b""), (prefix, prefix[:-1] + bytes([prefix[-1] + 1]))]
        return self.draw.choice([*spans, (KEYS[7], b"")])

    def read(self) -> Range:
        of = self.draw.choice
        revision = of([0, self.draw.randint(max(self.model.compacted, 1), self.model.revision)])
        options = of([0, 1, 7, 90]), revision, of([0, 0, 1, 2]), of(range(5)), False, of([False] * 5 + [True])
        return Range(*self.span(), *options, of([0, 0, self.model.revision // 2]))

    def compare(self) -> Compare:
        target, result = self.draw.choice(list(CompareTarget)), self.draw.choice(list(CompareResult))
        number = self.draw.choice([0, 0, self.model.revision, self.model.revision + 1])
        return Compare(*self.span(), target, result, b"9" if target == CompareTarget.VALUE else number)

    def puts(self, count: int) -> list[Any]:
        return [Put(key, b"%d" % self.draw.randrange(5)) for key in self.draw.sample(KEYS, count)]

    def write(self) -> None:
        hot, deletion = [[Put(KEYS[7])]] * 30, DeleteRange(*self.span())
        for operations in self.draw.choice([hot, [self.puts(1)], [self.puts(200)], [[deletion, *self.puts(2)]]]):
            assert plain(self.store.txn(Txn([], operations, []))) == self.expected(Txn([], operations, []))

    def expected(self, txn: Txn) -> Any:
        result = self.model.txn(txn)
        self.model.commit()
        return result


@pytest.mark.parametrize("seed", long_after(1, range(4)))
def test_a_read_in_slices_sees_one_revision(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(slices, "SLICE_KEYS", 9)
    both = Both(seed)
    for step in range(60):
        if step % 2:
            read = both.read()
            result, expected = both.store.begin_range(read), both.model.range(read)
        else:
            operations = [both.read(), both.read(), both.read(), *both.puts(both.draw.randint(0, 2))]
            both.draw.shuffle(operations)
            result, expected = both.store.begin_txn(Txn([], operations, [])), both.expected(Txn([], operations, []))
        for number, _ in enumerate(result.rest or [None]):
            if number == 0:
                both.write()
        assert plain(result) == expected
        if step % 25 == 24:
            for target in (both.store, both.model):
                target.compact(both.model.revision - 3)
            both.store.trim(10**6)


@pytest.mark.parametrize("seed", long_after(1, range(4)))
def test_a_transaction_that_only_reads_compares_and_reads_one_revision(seed: int, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(slices, "SLICE_KEYS", 9)
    both, outcomes = Both(seed), set()
    for _ in range(60):
        txn = Txn([both.compare() for _ in range(both.draw.randint(1, 2))], [both.read()], [both.read(), both.read()])
        result, expected = both.store.begin_read_txn(txn), both.expected(txn)
        both.write()
        for number, _ in enumerate(result.rest or ()):
            if number == 1:
                both.write()
        assert plain(result) == expected
        outcomes.add(result.succeeded)
    assert outcomes == {True, False}


def store_with_keys(count: int) -> Store:
    store = Store()
    store.txn(Txn([], [Put(b"%06d" % number) for number in range(count)], []))
    return store


ALL_EXIST = Compare(b"\0", b"\0", CompareTarget.VERSION, CompareResult.GREATER, 0)


def test_a_comparison_of_many_keys_has_a_step_for_each_slice_until_one_decides() -> None:
    store = store_with_keys(5 * slices.SLICE_KEYS)
    holds, fails = (store.begin_read_txn(Txn([one], [], [])) for one in (ALL_EXIST, ALL_EXIST._replace(operand=1)))
    assert (len(list(holds.rest)), len(list(fails.rest))) == (6, 0)
    assert (holds.succeeded, fails.succeeded) == (True, False)


def test_only_the_branch_that_a_comparison_in_slices_chooses_can_fail_and_is_counted() -> None:
    store, future = store_with_keys(3), [Range(b"a", revision=99)]
    list(store.begin_read_txn(Txn([ALL_EXIST], [Range(b"a")] * 2, future)).rest)
    assert store.counters.ranges == 3
    with pytest.raises(RequestError, match="future revision"):
        list(store.begin_read_txn(Txn([ALL_EXIST], future, [])).rest)


@pytest.mark.parametrize("watches", [20, 250])
def test_watches_get_their_part_of_large_revisions(watches: int) -> None:
    both, flag = Both(watches), lambda: both.draw.random() < 0.3
    watchers = [Watcher(*both.span(), 0, int, flag(), flag(), flag()) for _ in range(watches)]
    for watcher in watchers:
        both.store.watch(watcher)
    for _ in range(16):
        first = both.model.revision + 1
        both.write()
        changes = [
            change for revision in range(first, both.model.revision + 1) for change in both.model.events[revision]
        ]
        for one in watchers:
            got = []
            while one.unread:
                got += both.store.read_events(one).records
            wanted = [(key, bool(pair)) for key, pair in changes if not (one.no_put if pair else one.no_delete)]
            assert [(record.key, record.version > 0) for record in got] == [
                change for change in wanted if within(change[0], one.key, one.end)
            ]


def test_many_keys_are_added_and_removed_by_blocks() -> None:
    draw, records, present = Random(1), SortedRecords(block_keys=40), set()
    for _ in range(200):
        first = draw.randrange(400)
        chosen = KEYS[first : first + draw.randrange(400) : draw.choice([1, 1, 2, 9])]
        if draw.random() < 0.5:
            records.add_all([Record(key, b"", 1, 1, 1, 0) for key in chosen if key not in present])
            present.update(chosen)
        else:
            records.remove_all([key for key in chosen if key in present])
            present.difference_update(chosen)
        later = sorted(key for key in present if key >= KEYS[first])
        assert [record.key for record in records.first(KEYS[first], b"\0", 400)] == later
        assert (records.count(KEYS[first], b"\0"), len(records)) == (len(later), len(present))
