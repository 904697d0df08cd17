"""A key is held as long as its refreshes succeed."""

from __future__ import annotations

from contextlib import nullcontext

import pytest

from etcdpy.client import Client, LeaseLost
from etcdpy.client.flow import Flow, Sleep
from etcdpy.client.recipes.lease import Lease
from etcdpy.client.session import Session
from tests.etcdpy.client.dialogue import (
    CHANGED,
    DENIED,
    GONE,
    Dialogue,
    Slow,
)
from tests.etcdpy.client.script import BROKEN, REFUSED, Reply, Script, answer, node

WRITTEN = answer({"action": "set", "node": node("/a", "1")})


def test_a_lock_that_was_deleted_is_lost_at_once(etcd: Client) -> None:
    with pytest.raises(LeaseLost), etcd.lock("/locks/a", ttl=30):
        etcd.delete("/locks/a", recursive=True)
    with pytest.raises(LeaseLost), etcd.lease("/lease", "1", ttl=30):
        etcd.set("/lease", "2")


class Owner:
    """A lease with a TTL of 30 s, in simulated time. `replies` are the member's next answers."""

    def __init__(self) -> None:
        self.replies: list[Reply] = []
        self.lease = Lease(Session("http://a:2379", None, None, 5.0, learns=False), "/a", "1", ttl=30)
        self.script = Script(lambda url: self.replies.pop(0) if self.replies else WRITTEN)
        self.script.play(self.lease.begin())

    def is_held_after(self, seconds: float) -> bool:
        def pause() -> Flow[bool]:
            yield Sleep(seconds)
            return self.lease.held

        return bool(self.script.play(pause()))

    def keep(self, *replies: Reply) -> float:
        """Refreshes the key until the reply after these says that it is gone. Returns the time until then."""
        begin, self.replies = self.script.time, [*replies, GONE]
        self.script.play(self.lease.keep())
        return self.script.time - begin


def test_without_a_refresh_the_key_is_held_until_its_ttl_ends() -> None:
    owner = Owner()
    assert owner.is_held_after(29.9)
    assert not owner.is_held_after(0.1)
    with pytest.raises(LeaseLost):
        owner.script.play(owner.lease.end())


def test_the_key_is_refreshed_three_times_in_a_ttl_until_it_is_lost() -> None:
    owner = Owner()
    assert owner.keep(*[WRITTEN] * 5) == pytest.approx(60, abs=0.1)
    assert not owner.is_held_after(0)


def test_each_refresh_extends_the_time() -> None:
    owner = Owner()
    held: list[bool] = []

    def reply(url: str) -> Reply:
        held.append(owner.lease.held)
        return WRITTEN if len(held) < 10 else GONE

    Script(reply).play(owner.lease.keep())
    assert held == [True] * 10


def test_a_failed_refresh_is_repeated_soon() -> None:
    assert 10.3 < Owner().keep(REFUSED, BROKEN) < 11


@pytest.mark.parametrize(
    ("replies", "was_lost"),
    [
        ([WRITTEN, BROKEN, GONE], False),
        ([WRITTEN, BROKEN, REFUSED, GONE], False),
        ([REFUSED, GONE], True),
        ([WRITTEN, CHANGED, WRITTEN, WRITTEN], False),
        ([DENIED], False),
    ],
)
def test_a_key_that_is_gone_at_the_end_was_lost_unless_the_own_removal_got_no_answer(
    replies: list[Reply], was_lost: bool
) -> None:
    owner = Owner()
    owner.replies = [*replies]
    with pytest.raises(LeaseLost, match="/a") if was_lost else nullcontext():
        owner.script.play(owner.lease.end())
    assert len(owner.script.asked) == 1 + len(replies)
    assert (owner.replies, owner.is_held_after(0)) == ([], False)


@pytest.mark.parametrize(("ttl", "seconds"), [(30, 5), (2, 2)])
def test_the_end_waits_for_an_absent_cluster_until_the_timeout_or_the_ttl_ends(ttl: int, seconds: int) -> None:
    member = Dialogue(WRITTEN, *[REFUSED] * 30)
    lease = Lease(member.session, "/a", "1", ttl)
    member.play(lease.begin())
    member.play(lease.end())
    assert member.seconds == pytest.approx(seconds, abs=0.5)


def test_the_ttl_begins_when_a_refresh_is_sent_and_not_when_it_is_answered() -> None:
    def ask_at_the_end() -> Reply:
        for seconds in (39.9, 40.1):  # the refresh before this one was sent after 10 s
            member.time += seconds - member.seconds
            held.append(lease.held)
        return GONE

    held: list[bool] = []
    member = Dialogue(WRITTEN, Slow(WRITTEN, 4), ask_at_the_end)
    lease = Lease(member.session, "/a", "1", ttl=30)
    member.play(lease.begin())
    member.play(lease.keep())
    assert held == [True, False]


def test_a_key_that_is_known_to_be_lost_is_left_alone() -> None:
    member = Dialogue(WRITTEN, DENIED)
    lease = Lease(member.session, "/a", "1", ttl=30)
    member.play(lease.begin())
    assert member.at(11, lambda: lease.held)
    member.play(lease.keep())
    with pytest.raises(LeaseLost):
        member.play(lease.end())


def test_an_invalid_ttl_is_refused_before_the_first_request() -> None:
    with pytest.raises(ValueError, match="ttl 0"):
        Lease(Dialogue().session, "/a", "1", ttl=0)
