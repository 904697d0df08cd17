"""The changes of the source wait in their order until the mirror takes them."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest

from etcdpy.client import Client, Event, Node, PermissionDenied, Resync
from etcdpy.client.flow import Flow, Sleep
from etcdpy.client.watching import Watching
from etcdpy.mirror.following import Following
from etcdpy.testing import Cluster
from tests.etcdpy.mirror.sides import Sides, fail_next
from tests.support.waiting import until

FOR_EVER = 3600.0


@pytest.fixture
def following(sides: Sides) -> Iterator[Following]:
    following = Following(sides.source, ("/dir/_hidden",))
    yield following
    sides.run(following.stop())


def test_the_present_state_comes_first_and_then_each_change(sides: Sides, following: Following, here: Client) -> None:
    here.set("/dir/_hidden", "old")
    (first,) = sides.run(following.start())
    assert first.change.node is not None
    assert first.change.node.value == "old"
    events = [here.delete("/dir/_hidden"), here.set("/dir/_hidden/a", "new"), here.delete("/dir", recursive=True)]
    sides.run(until(lambda: following.behind == 3))
    since = following.since
    taken = sides.run(following.take(FOR_EVER))
    assert [one.change.index for one in taken if isinstance(one.change, Event)] == [one.index for one in events]
    assert (since, following.behind, following.since) == (taken[0].time, 0, float("inf"))


def test_waiting_ends_after_its_time_or_on_request(sides: Sides, following: Following) -> None:
    assert sides.run(following.take(0.0)) == []
    following.wake()
    assert sides.run(following.take(FOR_EVER)) == []
    waiting = sides.loop.create_task(following.take(FOR_EVER))
    assert not sides.run(asyncio.wait([waiting], timeout=0.01))[0]
    waiting.cancel()


def test_the_error_of_a_watch_reaches_the_mirror(sides: Sides, following: Following) -> None:
    fail_next(sides.source, None, PermissionDenied("no permission"))
    sides.run(following.start())
    with pytest.raises(PermissionDenied):
        sides.run(following.take(FOR_EVER))


def test_hidden_keys_of_the_history_are_left_out_but_a_new_tree_is_not(
    sides: Sides, following: Following, monkeypatch: pytest.MonkeyPatch
) -> None:
    """etcd's history shows hidden keys, too."""
    hidden, listed = (Event("set", Node(f"/dir/_hidden/{name}", "1")) for name in ("_a", "b"))
    changes: list[Event | Resync] = [hidden, Resync(None, 7), listed]

    def next_change(_: Watching) -> Flow[Event | Resync]:
        if not changes:
            yield Sleep(FOR_EVER)
        return changes.pop(0)

    monkeypatch.setattr(Watching, "next", next_change)
    sides.run(following.start())
    sides.run(until(lambda: not changes))
    assert [one.change for one in sides.run(following.take(FOR_EVER))] == [Resync(None, 7), listed]


def test_no_watch_stays_open_after_the_end(
    sides: Sides, following: Following, clusters: tuple[Cluster, Cluster]
) -> None:
    def watches() -> int:
        return int(clusters[0].members[0].ask("/v2/stats/store")["watchers"])

    sides.run(following.start())
    assert watches()
    sides.run(following.stop())
    sides.run(until(lambda: not watches(), "end of the watches"))
