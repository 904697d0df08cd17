"""The changes of the source wait in their order until the mirror takes them."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from etcdpy.client import Client, Event, PermissionDenied
from etcdpy.mirror.following import Following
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
    events = [here.set("/dir/_hidden", "new"), here.delete("/dir", recursive=True)]
    sides.run(until(lambda: following.behind == 2))
    since = following.since
    taken = sides.run(following.take(FOR_EVER))
    assert [one.change.index for one in taken if isinstance(one.change, Event)] == [one.index for one in events]
    assert (since, following.behind, following.since) == (taken[0].time, 0, float("inf"))


def test_waiting_ends_after_its_time_or_on_request(sides: Sides, following: Following) -> None:
    assert sides.run(following.take(0.0)) == []
    following.wake()
    assert sides.run(following.take(FOR_EVER)) == []


def test_the_error_of_a_watch_reaches_the_mirror(sides: Sides, following: Following) -> None:
    fail_next(sides.source, None, PermissionDenied("no permission"))
    sides.run(following.start())
    with pytest.raises(PermissionDenied):
        sides.run(following.take(FOR_EVER))
