"""No running service vanishes because the cluster was away, and nothing else takes longer for it."""

import time
from datetime import UTC, datetime
from unittest.mock import Mock

import pytest

from etcdpy.client.values import Event, Node, Resync
from etcdpy.registry import Discovery, outages
from etcdpy.registry.outages import Grace, expired_by_outage
from etcdpy.testing import Cluster
from tests.support.cluster import eventually

A, B = "/services/web/a", "/services/web/b"


class Reader:
    """Has read two entries with a TTL of 60 s. The test sets the time and the history."""

    def __init__(self, monkeypatch):
        self.time, self.history = 0.0, []
        monkeypatch.setattr(outages, "now", lambda: self.time)
        monkeypatch.setattr(outages, "_history", lambda *_: returning(self.history))
        self.stats = {"leaderInfo": {"uptime": "1000s", "startTime": "1970-01-01T00:00:00Z"}, "expireCount": 1}
        self.start()
        self.read(A, B)

    def start(self):
        self.grace = Grace(Mock(ask_json=lambda _: returning(self.stats)), "/services")

    def read(self, *keys, ttl=60, has_waited=False):
        """The keys that the view gets."""
        directory = Node("/services", dir=True, nodes=tuple(Node(key, "10.0.0.1:80", ttl=ttl) for key in keys))
        with pytest.raises(StopIteration) as end:
            next(self.grace.complete(Resync(directory, 1), has_waited=has_waited))
        return {one.key for one in end.value.value.node.files()}


def returning(value):
    yield from ()
    return value


def expiry(key, *, at=1000, late=0):
    return Event("expire", Node(key), Node(key, "x:1", ttl=-late, expiration=datetime.fromtimestamp(at - late, UTC)))


@pytest.fixture
def reader(monkeypatch):
    return Reader(monkeypatch)


def test_an_entry_has_its_whole_ttl_again_after_each_outage(reader):
    reader.grace.note_outage(70)
    assert (reader.read(), reader.grace.due_at) == ({A, B}, 60)
    assert reader.grace.admits(Event("create", Node(A, "10.0.0.1:80", ttl=60)))
    reader.time = 59
    reader.grace.note_outage(30)
    reader.time = 60
    assert not reader.grace.admits(reader.grace.next_expiry())
    reader.time = reader.grace.due_at
    last = reader.grace.next_expiry()
    assert (reader.time, last.node.key, reader.grace.admits(last)) == (119, B, True)
    assert (reader.read(A), reader.grace.due_at) == ({A}, float("inf"))


@pytest.mark.parametrize(
    ("outage", "since", "action", "is_held"),
    [(30, 1, "expire", True), (30, 60, "expire", False), (3, 1, "expire", False), (30, 1, "compareAndDelete", False)],
)
def test_only_an_expiry_that_an_outage_may_have_caused_is_held_back(reader, outage, since, action, is_held):
    reader.grace.note_outage(outage)
    reader.time += since
    assert reader.grace.admits(Event(action, Node(A))) is not is_held


def test_what_was_deleted_while_the_reader_was_away_goes_at_once(reader):
    reader.grace.note_outage(70)
    reader.history = [expiry(A), Event("delete", Node(B))]
    assert reader.read() == {A}
    assert reader.grace.admits(Event("delete", Node("/services/web", dir=True)))
    assert reader.read() == set()


def test_a_new_reader_that_is_faster_than_the_expiry_keeps_the_overdue_entries(reader):
    reader.start()
    reader.read(A, ttl=-10)
    assert not reader.grace.admits(expiry(A, late=10))
    assert reader.grace.due_at == outages.UNKNOWN_TTL


@pytest.mark.parametrize("has_waited", [False, True])
@pytest.mark.parametrize(("elected", "shown"), [("1970-01-01T00:16:40Z", {B}), ("1970-01-08T00:00:00Z", set())])
def test_a_new_reader_brings_back_nothing_from_an_outage_of_long_ago(reader, elected, shown, has_waited):
    reader.start()
    reader.history, reader.stats["leaderInfo"] = [expiry(B, late=30)], {"uptime": "2s", "startTime": elected}
    assert reader.read(has_waited=has_waited) == shown


def test_the_history_tells_which_entries_the_last_outage_has_ended():
    before = [expiry("/earlier-outage", at=500, late=9), expiry("/ordinary", at=900)]
    since = [expiry("/late", late=9), expiry("/back", late=9), Event("create", Node("/back")), expiry("/soon", at=1001)]
    assert [one.node.key for one in expired_by_outage(before + since, 1005)] == ["/late", "/soon"]
    assert expired_by_outage(before[1:], 905) == []


@pytest.mark.long
def test_no_reader_loses_an_entry_that_expires_while_the_cluster_is_stopped():
    def ids(discovery):
        return {one.id for one in discovery.instances()}

    with Cluster(flags=["--unsafe-no-fsync"]) as cluster, cluster.client() as etcd, Discovery(etcd) as old:
        (member,), changes = cluster.members, old.changes()
        assert ids(old) == set()
        for key in (A, B):
            etcd.set(key, "10.0.0.1:80", ttl=10)
        overdue_at = time.monotonic() + 10 + outages.LATE_SECONDS + 1
        assert [next(changes).action for _ in "ab"] == ["added", "added"]
        member.kill()
        eventually(lambda: time.monotonic() > overdue_at, "end of the TTLs", seconds=60)
        cluster.start()
        eventually(lambda: not etcd.ls("/services/web"), "expiry")
        with cluster.client() as other, Discovery(other) as new:
            assert ids(new) == {one["id"] for one in member.ask("/ui/services")} == {"a", "b"}
            etcd.set(A, "10.0.0.1:80", ttl=600)
            eventually(lambda: ids(new) == ids(old) == {"a"}, "end of the entry without a writer", seconds=60)
        etcd.set("/services/web/c", "10.0.0.1:80")
        seen = [next(changes) for _ in range(2)]
        assert [(one.action, one.instance.id) for one in seen] == [("removed", "b"), ("added", "c")]
