"""Freeing compacted memory, and what reads and watches keep across it."""

from random import Random

import pytest

from etcdpy.server.v3.commands import DeleteRange, Put, Txn
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.store import watches
from etcdpy.server.v3.store.store import Store
from etcdpy.server.v3.store.watcher import Watcher
from etcdpy.server.v3.trimming import WATCH_GRACE_NS, Trimming
from tests.support.permutations import long_after


class Member:
    def __init__(self):
        self.store, self.now_ns, self.steps, self.done = Store(), 0, None, None
        self.trimming = Trimming(self.store, lambda: self.now_ns, self.start_steps)

    def start_steps(self, steps, done):
        self.steps, self.done = steps, done

    def step(self):
        if self.steps is not None and next(self.steps, True):
            self.steps = None
            self.done(None)

    def tick(self, after_ns=0):
        """Returns the number of steps."""
        self.now_ns += after_ns
        self.trimming.check()
        count = 0
        while self.steps is not None:
            self.step()
            count += 1
        return count

    def compact_and_trim(self):
        self.store.compact(self.store.revision)
        self.tick()
        self.tick(WATCH_GRACE_NS)
        assert self.store.is_trimmed(self.store.revision)

    def watch(self, key, end=b"", start=0):
        self.store.watch(watcher := Watcher(key, end, start, int, prev_kv=True))
        return watcher

    def read(self, watcher):
        """The key, value and previous value of all unread events."""
        found = []
        while watcher.unread:
            found += self.read_some(watcher)
        return found

    def read_some(self, watcher):
        events = self.store.read_events(watcher)
        list(events.completed())
        return [(one.record.key, one.record.value, one.previous and one.previous.value) for one in events.events]


def test_memory_is_freed_in_steps():
    member = Member()
    for _ in range(2000):
        member.store.put(Put(b"a"))
    member.store.compact(member.store.revision)
    assert member.tick() >= 10
    assert member.store.keys.bytes == member.store.keys.living_bytes


def test_a_pinned_revision_stays_however_long_its_read_takes():
    member = Member()
    for _ in range(3):
        member.store.put(Put(b"a"))
    member.store.pin(3)
    member.store.compact(4)
    assert [member.tick(WATCH_GRACE_NS) for _ in range(5)] == [0] * 5
    member.store.unpin(3)
    member.tick()
    assert member.store.is_trimmed(4)


def test_a_paused_watch_gets_all_events_before_a_compaction_but_a_new_one_does_not():
    member = Member()
    watcher = member.watch(b"w")
    for value in (b"1", b"2", b"3"):
        member.store.put(Put(b"w", value))
    member.compact_and_trim()
    assert member.read(watcher) == [(b"w", b"1", None), (b"w", b"2", b"1"), (b"w", b"3", b"2")]
    assert member.store.watches.saved_bytes == 0
    with pytest.raises(RequestError, match="compacted"):
        member.read(member.watch(b"w", start=2))


def test_only_the_watches_that_have_saved_most_lose_their_events(monkeypatch):
    monkeypatch.setattr(watches, "MAX_SAVED_BYTES", 1 << 20)
    member = Member()
    hog, equal = member.watch(b"large"), [member.watch(b"small") for _ in range(100)]
    for _ in range(3):
        for _ in range(50):
            member.store.put(Put(b"large", bytes(20_000)))
            member.store.put(Put(b"small", bytes(500)))
        member.compact_and_trim()
        assert member.store.watches.saved_bytes < (1 << 20) + 2 * watches.BYTES_AT_ONCE
    assert {len(member.read(watcher)) for watcher in equal} == {150}
    with pytest.raises(RequestError, match="compacted"):
        member.read(hog)


@pytest.mark.parametrize("seed", long_after(3, range(25)))
def test_a_watch_gets_the_same_events_however_late_it_reads(seed):
    """The late ones follow the chains of versions, and are saved across compactions."""
    dice, member = Random(seed), Member()
    store, keys = member.store, [b"%02d" % number for number in range(dice.choice((2, 30)))]
    ranges = [(dice.choice(keys), dice.choice((b"", b"", b"\0", b"3"))) for _ in range(6)]
    prompt, late = ([member.watch(*one) for one in ranges] for _ in range(2))
    expected, found = [[] for _ in ranges], [[] for _ in ranges]
    for number in range(1500):
        first, second = dice.sample(keys, 2)
        put, deletion = Put(first, b"%d" % number), DeleteRange(second)
        store.txn(Txn([], dice.choice([[put]] * 30 + [[deletion], [put, deletion], [deletion, put]]), []))
        for place in range(len(ranges)):
            expected[place] += member.read(prompt[place])
            if dice.random() < 0.003:
                found[place] += member.read_some(late[place])
        if dice.random() < 0.003 and store.revision > max(store.keys.compacted, 1):
            store.compact(store.revision)
        if dice.random() < 0.1:
            member.now_ns += WATCH_GRACE_NS
            member.trimming.check()
        member.step()
    assert [found[place] + member.read(watcher) for place, watcher in enumerate(late)] == expected


@pytest.mark.parametrize("end", [b"", b"/z"], ids=["keys", "prefixes"])
@pytest.mark.plain
def test_watches_on_different_keys_catch_up_in_linear_time(monkeypatch, end):
    member, visits = Member(), []
    for number in range(5000):
        member.store.put(Put(b"%03d/a" % (number % 500)))
    wants = Watcher.wants
    monkeypatch.setattr(Watcher, "wants", lambda self, record: visits.append(record) or wants(self, record))
    for number in range(500):
        key = b"%03d" % number
        assert len(member.read(member.watch(key + b"/a", end and key + end, start=2))) == 10
    assert len(visits) <= 2 * 5000


def test_a_start_frees_what_the_log_has_compacted_without_a_tick():
    member = Member()
    for _ in range(1000):
        member.store.put(Put(b"key", bytes(1000)))
    member.store.compact(member.store.revision)
    member.store.pin(5)
    member.trimming.catch_up()
    assert member.store.bytes > 1_000_000
    member.store.unpin(5)
    member.trimming.catch_up()
    assert member.store.bytes < 2000
