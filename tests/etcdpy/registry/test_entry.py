"""The entry of an instance stays in the store while answers are lost, and is removed for good."""

from __future__ import annotations

import contextlib
import logging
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
from tests.etcdpy.client.script import REFUSED, Script, answer, node
from tests.support.cluster import eventually

KEY = "/services/web/1"
OTHER_URL = "http://a:2379"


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
    assert 45 < etcd.run(entry.update()) <= 50
    assert etcd.get(KEY).ttl in (149, 150)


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
    etcd.update(KEY, "nonsense", ttl=1)
    eventually(lambda: bool(etcd.run(entry.update())) and etcd.get(KEY).value == "10.0.0.1:80", "the old value")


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
    assert etcd.run(entry.update()) > 15
    assert etcd.get(KEY).ttl is None


def test_while_no_member_answers_the_pauses_grow_and_there_is_one_warning(caplog: pytest.LogCaptureFixture) -> None:
    entry = Entry(Session(OTHER_URL, None, None, 5.0), KEY, ttl=15)
    entry.value = "10.0.0.1:80"
    pauses = [Script(lambda url: REFUSED).play(entry.update()) for _ in range(10)]
    assert pauses[0] < 0.5
    assert 2.5 <= pauses[-1] <= 5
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
