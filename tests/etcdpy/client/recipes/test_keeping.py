"""A key is held as long as its refreshes succeed."""

from __future__ import annotations

import pytest

from etcdpy.client import Client, LeaseLost
from etcdpy.client.flow import Flow, Sleep
from etcdpy.client.recipes.lease import Lease
from etcdpy.client.session import Session
from tests.etcdpy.client.script import BROKEN, REFUSED, Reply, Script, answer, node

WRITTEN = answer({"action": "set", "node": node("/a", "1")})
GONE = answer({"errorCode": 100}, 404)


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


def test_a_key_that_is_gone_after_a_lost_answer_to_its_removal_was_not_lost() -> None:
    owner = Owner()
    owner.replies = [WRITTEN, BROKEN, GONE]
    owner.script.play(owner.lease.end())
    assert (owner.replies, owner.is_held_after(0)) == ([], False)


def test_the_end_waits_for_no_absent_cluster() -> None:
    script = Script(lambda url: REFUSED)
    begin = script.time
    script.play(Owner().lease.end())
    assert script.time - begin == pytest.approx(5, abs=0.5)
