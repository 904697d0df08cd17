"""A lease keeps its key as long as its owner runs, and leaves the key of another client alone."""

from __future__ import annotations

import pytest

from etcdpy.client import Client, KeyNotFound, LeaseLost, UnknownOutcome
from etcdpy.client.http import Answer
from etcdpy.client.recipes.lease import Lease
from tests.etcdpy.client.dialogue import (
    CHANGED,
    GONE,
    Dialogue,
    Fields,
    Slow,
    file,
    found,
)
from tests.etcdpy.client.relay import Relay
from tests.etcdpy.client.script import BROKEN, REFUSED, SILENT
from tests.etcdpy.client.threads import wait_for_refreshes
from tests.support.cluster import eventually


@pytest.mark.usefixtures("frequent_refreshes")
def test_a_lease_has_exactly_its_value_and_wakes_no_watcher(etcd: Client) -> None:
    watch = etcd.watch("/instances", recursive=True)
    with etcd.lease("/instances/a", "10.0.0.1:80", ttl=60) as lease:
        wait_for_refreshes(etcd, "/instances")
        assert lease.held
        assert etcd.get("/instances/a").value == "10.0.0.1:80"
    with pytest.raises(KeyNotFound):
        etcd.get("/instances/a")
    events = iter(watch)
    assert [next(events).action, next(events).action] == ["set", "compareAndDelete"]  # type: ignore[union-attr]


@pytest.mark.usefixtures("frequent_refreshes")
def test_a_lease_that_somebody_else_has_taken_stays_theirs(etcd: Client) -> None:
    lease = etcd.lease("/instance", "mine", ttl=60)
    lease.__enter__()
    etcd.set("/instance", "theirs")
    eventually(lambda: not lease.held, "loss of the lease")
    with pytest.raises(LeaseLost):
        lease.__exit__(None, None, None)
    assert etcd.get("/instance").value == "theirs"
    with lease:
        assert lease.held


@pytest.mark.usefixtures("frequent_refreshes")
def test_a_lease_survives_a_lost_answer(etcd: Client, unreliable: Client, relay: Relay) -> None:
    with unreliable.lease("/instances/a", "1", ttl=60) as lease:
        relay.lose_next_answer()
        wait_for_refreshes(etcd, "/instances")
        wait_for_refreshes(etcd, "/instances")
        assert lease.held


def mine(modified: int = 3) -> Answer:
    return found(file("/a", "mine", 3, modified))


def begun(member: Dialogue) -> Lease:
    lease = Lease(member.session, "/a", "mine", ttl=6)
    member.play(lease.begin())
    return lease


def test_after_a_lost_answer_the_key_is_set_again_and_its_ttl_begins_with_that_request() -> None:
    member = Dialogue(Slow(BROKEN, 2), Slow(mine(), 1))
    lease = begun(member)
    assert member.requests == ["PUT /a value=mine&ttl=6"] * 2
    assert [member.at(seconds, lambda: lease.held) for seconds in (7.9, 8.1)] == [True, False]


def test_a_key_in_doubt_is_never_said_to_be_absent() -> None:
    with pytest.raises(UnknownOutcome, match="refused"):
        begun(Dialogue(BROKEN, REFUSED))


def test_each_refresh_and_the_removal_expect_the_last_known_state_of_the_key() -> None:
    member = Dialogue(mine(), mine(4), BROKEN, CHANGED, mine(5), mine(6), GONE)
    member.play(begun(member).keep())
    refreshes = [line for line in member.requests if "refresh" in line]
    assert refreshes == [f"PUT /a refresh=true&ttl=6&prevIndex={index}" for index in (3, 4, 4, 5, 6)]
    assert member.seconds == 6.2, "the refresh is repeated as soon as the state is known"
    member = Dialogue(mine(), mine(8), mine(9))
    member.play(begun(member).end())
    assert member.requests[-1] == "DELETE /a?prevIndex=8"


@pytest.mark.parametrize("theirs", [file("/a", "mine", created=4), file("/a", "theirs", created=3)])
def test_a_key_that_was_set_again_or_updated_is_not_removed(theirs: Fields) -> None:
    member = Dialogue(mine(), found(theirs))
    with pytest.raises(LeaseLost):
        member.play(begun(member).end())


def test_a_silent_member_leaves_time_for_another_refresh() -> None:
    member = Dialogue(mine(), Slow(SILENT, 60), GONE)
    member.play(begun(member).keep())
    assert member.seconds < 6
