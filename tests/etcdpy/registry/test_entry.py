"""The entry of an instance stays in the store while answers are lost, and is removed for good."""

from __future__ import annotations

import contextlib
import logging
import time
from collections.abc import Iterator
from itertools import islice
from typing import Any

import pytest

from etcdpy.client import Client
from etcdpy.client.errors import ClientClosed
from etcdpy.client.flow import Effect, Flow
from etcdpy.client.session import Session
from etcdpy.registry.entry import Entry
from etcdpy.testing import Cluster
from tests.etcdpy.client.relay import Relay
from tests.etcdpy.client.script import BROKEN, REFUSED, SILENT, Reply, Script, answer, node
from tests.support.cluster import eventually

KEY = "/services/web/1"
OTHER_URL = "http://a:2379"
AFTER_THE_WRITE = f"DELETE prevIndex={2**63 - 1}"
"""It deletes nothing, and returns when an earlier write has taken effect."""


@pytest.fixture
def relay(member: Cluster) -> Iterator[Relay]:
    with Relay(member.endpoints[0]) as relay:
        yield relay


@pytest.fixture
def far(relay: Relay) -> Iterator[Client]:
    """A client that reaches the member only over the relay."""
    with Client(relay.url) as client:
        client.get("/")
        client.session.endpoints.learn([])
        yield client


def entry_of(client: Client, ttl: int | None = 30) -> Entry:
    entry = Entry(client.session, KEY, ttl=ttl)
    entry.value = "10.0.0.1:80"
    return entry


def test_it_is_refreshed_at_a_third_of_the_ttl(etcd: Client) -> None:
    entry = entry_of(etcd, ttl=150)
    begun = time.monotonic()
    pause, left = etcd.run(entry.update()), etcd.get(KEY).ttl
    passed = time.monotonic() - begun
    assert 49.9 - passed < pause <= 50
    assert 149 - passed <= left <= 150


def test_a_lost_answer_to_the_first_write(etcd: Client, far: Client, relay: Relay) -> None:
    entry = entry_of(far)
    relay.lose_next_answer()
    assert far.run(entry.update()) < 1
    assert entry.error is not None
    written = etcd.get(KEY)
    far.run(entry.update())
    assert entry.error is None
    assert etcd.get(KEY).created_index == written.created_index
    far.run(entry.remove())
    assert etcd.ls("/services/web") == []


def test_an_entry_whose_only_answer_was_lost_is_removed(etcd: Client, far: Client, relay: Relay) -> None:
    entry = entry_of(far)
    relay.lose_next_answer()
    far.run(entry.update())
    far.run(entry.remove())
    assert etcd.ls("/services/web") == []


def test_lost_answers_to_refreshes_and_changes_wake_nobody_twice(etcd: Client, far: Client, relay: Relay) -> None:
    entry = entry_of(far, ttl=3)
    far.run(entry.update())
    with etcd.watch(KEY) as watch:
        written = etcd.get(KEY)
        relay.lose_next_answer()
        eventually(lambda: bool(far.run(entry.update())) and entry.error, "lost answer to a refresh")
        far.run(entry.update())
        entry.value = "10.0.0.1:81"
        relay.lose_next_answer()
        far.run(entry.update())
        far.run(entry.update())
        assert entry.error is None
        assert etcd.get(KEY).created_index == written.created_index
        relay.lose_next_answer()
        far.run(entry.remove())
        events = [(event.action, event.node.value) for event in islice(watch, 2)]  # type: ignore[union-attr]
    assert events == [("compareAndSwap", "10.0.0.1:81"), ("compareAndDelete", None)]


def test_a_value_that_somebody_has_changed_is_restored(etcd: Client) -> None:
    entry = entry_of(etcd, ttl=1)
    etcd.run(entry.update())
    etcd.set(KEY, "nonsense", ttl=1)  # on a busy machine, the entry may have expired already

    def is_restored() -> bool:
        """The key is missing between its expiry and the next update that is due."""
        etcd.run(entry.update())
        return [found.value for found in etcd.ls("/services/web")] == ["10.0.0.1:80"]

    eventually(is_restored, "the old value")


def test_nothing_is_written_after_the_removal(etcd: Client) -> None:
    entry = entry_of(etcd)
    etcd.run(entry.update())
    etcd.run(entry.remove())
    entry.value = "10.0.0.1:81"
    assert etcd.run(entry.update()) > 1
    assert etcd.ls("/services/web") == []


def test_a_change_that_meets_the_removal_writes_nothing(etcd: Client) -> None:
    """The removal may run in another thread, or in a signal handler."""
    entry = entry_of(etcd)
    etcd.run(entry.update())
    entry.value = "10.0.0.1:81"
    change = entry.update()
    first_request = next(change)
    etcd.run(entry.remove())
    etcd.run(rest(change, first_request))
    assert etcd.ls("/services/web") == []


def rest(flow: Flow[Any], effect: Effect) -> Flow[None]:
    """Continues a flow that waits for the result of an effect."""
    with contextlib.suppress(StopIteration):
        while True:
            effect = flow.send((yield effect))


def test_an_entry_without_a_ttl_is_looked_after(etcd: Client) -> None:
    entry = entry_of(etcd, ttl=None)
    assert 15 < etcd.run(entry.update()) <= 20
    assert etcd.get(KEY).ttl is None


def test_while_no_member_answers_the_pauses_grow_and_there_is_one_warning(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("ERROR", "etcdpy.client")
    caplog.set_level("INFO", "etcdpy.registry")
    entry = Entry(Session(OTHER_URL, None, None, 5.0), KEY, ttl=15)
    entry.value = "10.0.0.1:80"
    pauses = [Script(lambda url: REFUSED).play(entry.update()) for _ in range(10)]
    assert pauses[0] < 0.5
    assert 1 <= pauses[-1] <= 2, "the entry is back soon after the cluster"
    written = answer({"action": "set", "node": {"key": KEY, "modifiedIndex": 7, "createdIndex": 7}}, 201)
    Script(lambda url: written).play(entry.update())
    warnings = [record.message for record in caplog.records if record.levelno >= logging.WARNING]
    assert warnings[0].startswith(f"{KEY} is not up to date in the registry: no member answered: {OTHER_URL}")
    assert warnings[1:] == [f"{KEY} is up to date in the registry again"]


def test_an_entry_without_a_ttl_leaves_its_successor_alone(etcd: Client) -> None:
    entry = Entry(etcd.session, "/services/db/main", ttl=None, refresh=1e-9)
    entry.value = "10.0.0.1:80"
    etcd.run(entry.update())
    etcd.set(entry.key, "10.0.0.2:80")
    etcd.run(entry.update())
    etcd.run(entry.remove())
    assert etcd.get(entry.key).value == "10.0.0.2:80"


def test_a_deleted_entry_without_a_ttl_returns(etcd: Client) -> None:
    entry = Entry(etcd.session, KEY, ttl=None, refresh=1e-9)
    entry.value = "10.0.0.1:80"
    etcd.run(entry.update())
    etcd.delete(KEY)
    etcd.run(entry.update())
    assert etcd.get(KEY).value == "10.0.0.1:80"


def test_a_closed_client_ends_the_updates() -> None:
    entry = Entry(Session(OTHER_URL, None, None, 5.0), KEY, ttl=15)
    entry.value = "10.0.0.1:80"
    update = entry.update()
    next(update)
    with pytest.raises(ClientClosed):
        update.throw(ClientClosed("closed"))


@pytest.mark.parametrize(("ttl", "end"), [(None, "until somebody removes it"), (15, "for up to 15 s")])
def test_a_failed_removal_says_how_long_the_entry_stays(
    caplog: pytest.LogCaptureFixture, ttl: int | None, end: str
) -> None:
    entry = Entry(Session(OTHER_URL, None, None, 5.0), KEY, ttl=ttl)
    entry.value = "10.0.0.1:80"
    Script(lambda url: answer({"action": "set", "node": node(KEY, "")})).play(entry.update())
    Script(lambda url: REFUSED).play(entry.remove())
    assert f"{KEY} stays in the registry {end}" in caplog.text


class Scripted:
    """An entry with a TTL of 15 s, and a member without sockets."""

    def __init__(self) -> None:
        self.entry = Entry(Session(OTHER_URL, None, None, 5.0, learns=False), KEY, ttl=15)
        self.entry.value = "ours"
        self.script = Script(lambda url: self._replies.pop(0) if self._replies else SILENT)
        self.pause = 0.0
        self._replies: list[Reply] = []

    def update(self, *replies: Reply, after: float = 0.0) -> list[str]:
        """Returns the requests."""
        self.script.time += after
        return self._play(self.entry.update(), replies)

    def remove(self, *replies: Reply) -> list[str]:
        return self._play(self.entry.remove(), replies)

    def _play(self, flow: Flow[Any], replies: tuple[Reply, ...]) -> list[str]:
        self._replies = [*replies]
        self.script.asked.clear()
        self.pause = self.script.play(flow)
        return [f"{one.method} {one.body or one.target.partition('?')[2]}" for _, one in self.script.asked]


def stored(value: str, created: int = 5, modified: int = 5) -> Reply:
    fields = {"key": KEY, "value": value, "createdIndex": created, "modifiedIndex": modified}
    return answer({"action": "set", "node": fields})


OURS, THEIRS = stored("ours"), stored("theirs", 8, 8)
MISSING, CHANGED = answer({"errorCode": 100}, 404), answer({"errorCode": 101}, 412)
EXISTS, FORBIDDEN = answer({"errorCode": 105}, 412), answer({"errorCode": 110}, 401)
WRITE, READ = "PUT value=ours&ttl=15", "GET quorum=true"
CREATE, REFRESH = f"{WRITE}&prevExist=false", "PUT refresh=true&ttl=15&prevIndex=5"


@pytest.fixture
def new() -> Scripted:
    return Scripted()


@pytest.fixture
def written(new: Scripted) -> Scripted:
    assert new.update(OURS) == [WRITE], "the first write replaces the entry of an earlier process"
    return new


def test_an_entry_is_written_only_when_it_has_changed_or_is_due(
    written: Scripted, caplog: pytest.LogCaptureFixture
) -> None:
    assert written.update(after=4) == []
    assert written.pause == pytest.approx(0.999, abs=1e-6), "the time counts from the request"
    assert written.update(OURS, after=1) == [REFRESH]
    written.entry.value = "new"
    assert written.update(stored("new", modified=6)) == ["PUT value=new&ttl=15&prevIndex=5"]
    assert written.update() == []
    assert written.remove(OURS) == ["DELETE prevIndex=6"]
    assert caplog.messages == []


def test_an_entry_that_is_wanted_again_returns_at_once(written: Scripted) -> None:
    written.entry.value = None
    assert (written.update(OURS), written.pause) == (["DELETE prevIndex=5"], 5)
    written.entry.value = "ours"
    assert written.update(OURS) == [CREATE]


def test_a_change_that_finds_the_entry_lost_creates_it_at_once(written: Scripted) -> None:
    written.entry.value = "new"
    assert written.update(MISSING, OURS)[1:] == ["PUT value=new&ttl=15&prevExist=false"]


@pytest.mark.parametrize(
    ("replies", "requests"), [((CHANGED, THEIRS), [REFRESH, READ]), ((MISSING, EXISTS), [REFRESH, CREATE])]
)
def test_the_key_of_a_successor_is_tried_once_in_each_period(
    written: Scripted, replies: tuple[Reply, ...], requests: list[str]
) -> None:
    assert written.update(*replies, after=5) == requests
    assert written.update(after=4) == []
    assert written.update(EXISTS, after=2) == [CREATE]
    assert written.remove() == []


def test_a_write_without_an_answer_that_had_an_effect_is_not_repeated(new: Scripted) -> None:
    new.update(BROKEN)
    assert new.update(OURS) == [READ]
    assert new.update(CHANGED, stored("ours", modified=6), MISSING, EXISTS, after=5)[1:] == [
        READ,
        "PUT refresh=true&ttl=15&prevIndex=6",
        CREATE,
    ]


@pytest.mark.parametrize("found", [MISSING, THEIRS])
def test_a_write_without_an_answer_that_had_no_effect_is_repeated_and_removes_nothing(found: Reply) -> None:
    going_on, ending = Scripted(), Scripted()
    for one in (going_on, ending):
        one.update(BROKEN)
    assert going_on.update(found, OURS) == [READ, WRITE]
    assert ending.remove(MISSING, found) == [AFTER_THE_WRITE, READ]


def test_a_refused_write_needs_no_removal_but_a_cancelled_one_does(new: Scripted) -> None:
    new.update(FORBIDDEN)
    assert not new.entry.may_exist
    update = new.entry.update()
    next(update)
    update.close()
    assert new.remove(MISSING, OURS, OURS) == [AFTER_THE_WRITE, READ, "DELETE prevIndex=5"]


def test_after_a_success_the_pauses_are_short_again_and_differ_between_programs(new: Scripted) -> None:
    pauses = set()
    for _ in range(5):
        for _ in range(5):
            new.update(FORBIDDEN, after=5)
        new.update(OURS)
        new.update(FORBIDDEN, after=5)
        pauses.add(new.pause)
    assert max(pauses) < 0.5
    assert len(pauses) > 1


def test_a_refresh_waits_no_longer_than_its_period() -> None:
    entry = Entry(Session(OTHER_URL, None, None, 60.0, learns=False), KEY, ttl=15)
    entry.value = "ours"
    replies = iter([OURS, SILENT])
    script = Script(lambda url: next(replies))
    script.play(entry.update())
    script.time = begin = script.time + 5
    script.play(entry.update())
    assert script.time - begin == pytest.approx(5)


@pytest.mark.parametrize(("first_write", "replies"), [(OURS, ()), (OURS, (CHANGED,)), (BROKEN, ())])
def test_a_removal_tries_for_three_seconds_and_each_attempt_for_one(
    new: Scripted, first_write: Reply, replies: tuple[Reply, ...]
) -> None:
    new.update(first_write)
    new.script.effects.clear()
    begin = new.script.time
    new.remove(*replies)
    assert 3 <= new.script.time - begin < 3.2
    assert max(effect.seconds for effect in new.script.effects) == pytest.approx(1)


def test_a_removal_with_little_time_ends_in_time(written: Scripted) -> None:
    begin = written.script.time
    written.script.play(written.entry.remove(0.25))
    assert written.script.time - begin == pytest.approx(0.25, abs=0.01)


def test_a_removal_is_repeated_after_a_lost_answer_but_not_after_a_refusal(written: Scripted) -> None:
    assert written.remove(BROKEN, FORBIDDEN) == ["DELETE prevIndex=5"] * 2
