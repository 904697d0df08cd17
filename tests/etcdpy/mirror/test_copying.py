"""Trees, events and extended TTLs of the source arrive at the destination."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from etcdpy.client import Client, EtcdError, Event, KeyNotFound, PermissionDenied, Resync
from etcdpy.client.flow import now
from etcdpy.mirror.copying import HOLD_SECONDS, Copying
from etcdpy.mirror.following import Arrival
from etcdpy.mirror.refused import Refused
from etcdpy.mirror.tree import Entry
from tests.etcdpy.mirror.sides import AWAY, Sides, fail_next, files, present

Skip = Callable[[float], None]


def arrived(event: Event, root: str = "/") -> Arrival:
    return Arrival(root, event, now())


def test_after_missed_events_the_trees_are_equal_except_for_foreign_keys(
    sides: Sides, here: Client, there: Client
) -> None:
    for key in ("/changed", "/removed", "/same"):
        here.set(key, "old")
    copying = sides.copying(here)
    same = there.get("/same").modified_index
    outdated = arrived(here.set("/changed", "outdated"))
    here.set("/changed", "new")
    here.delete("/removed")
    here.set("/both", "ours")
    there.set("/both", "theirs")
    there.set("/dir/theirs", "1")
    sides.run(copying.accept([outdated, present(here)]))
    assert files(there) == {"/changed": "new", "/same": "old", "/both": "theirs", "/dir/theirs": "1"}
    assert there.get("/same").modified_index == same
    assert (copying.left, copying.since) == (0, float("inf"))


def test_the_events_of_several_watches_count_in_their_order(sides: Sides, here: Client, there: Client) -> None:
    here.mkdir("/dir/_hidden")
    copying = sides.copying(here, "/dir/_hidden")
    removal = arrived(here.delete("/dir", recursive=True))
    later = arrived(here.set("/dir/_hidden/a", "1"), "/dir/_hidden")
    sides.run(copying.accept([later, removal]))
    assert there.get("/dir/_hidden/a").value == "1"
    assert copying.applied == {"/": removal.change.index, "/dir/_hidden": later.change.index}
    assert sides.record().seen == later.change.index


def test_a_source_that_has_lost_data_removes_nothing(sides: Sides, here: Client, there: Client) -> None:
    index = here.set("/a", "1").index
    running = sides.copying(here)
    restarted = Copying(sides.source, sides.destination("second"), ("/",), seen=index)
    for copying in (running, restarted):
        with pytest.raises(Refused, match=f"went back from {index} to {index - 1}"):
            sides.run(copying.accept([Arrival("/", Resync(None, index - 1), now())]))
    assert files(there) == {"/a": "1"}


@pytest.mark.parametrize(("limit", "value"), [("KEYS_AT_ONCE", 2), ("NAMES_AT_ONCE", len("/1/2"))])
def test_the_record_names_only_a_part_of_many_keys(
    sides: Sides, here: Client, there: Client, monkeypatch: pytest.MonkeyPatch, limit: str, value: int
) -> None:
    monkeypatch.setattr(f"etcdpy.mirror.copying.{limit}", value)
    for number in range(6):
        here.set(f"/{number}", "1")
    assert sides.copying(here).left == 0
    assert files(there) == files(here)
    assert len(sides.record().writing) == 2


def test_a_ttl_is_extended_only_if_a_client_has_extended_it(
    sides: Sides, here: Client, there: Client, skip: Skip
) -> None:
    here.set("/alive", "1", ttl=1000)
    here.set("/dying", "1", ttl=1000)
    copying = sides.copying(here)
    dying = there.get("/dying").modified_index
    skip(600)
    here.refresh("/alive", 5000)
    here.refresh("/dying", 300)
    sides.run(copying.keep_alive())
    assert (there.get("/alive").ttl or 0) > 4000
    assert there.get("/dying").modified_index == dying
    skip(300)
    here.refresh("/dying", 5000)
    sides.run(copying.keep_alive())
    assert (there.get("/dying").ttl or 0) > 4000


def test_the_keys_of_an_earlier_run_are_extended_too(sides: Sides, here: Client, there: Client, skip: Skip) -> None:
    here.set("/a", "1", ttl=1000)
    sides.copying(here)
    there.refresh("/a", 1000)  # both keys get the same time, however long the copy took
    here.refresh("/a", 1000)
    restarted = sides.copying(here)
    skip(600)
    here.refresh("/a", 5000)
    sides.run(restarted.keep_alive())
    assert (there.get("/a").ttl or 0) > 4000


@pytest.mark.parametrize("error", [AWAY, PermissionDenied("no permission")])
def test_nothing_expires_while_the_source_is_away(
    sides: Sides, here: Client, there: Client, skip: Skip, error: EtcdError
) -> None:
    here.set("/a", "1", ttl=1000)
    copying = sides.copying(here)
    skip(1000)
    there.delete("/a")
    fail_next(sides.source, error)
    sides.run(copying.keep_alive())
    assert HOLD_SECONDS / 3 < (there.get("/a").ttl or 0) <= HOLD_SECONDS


def test_a_directory_that_expired_too_early_returns_with_its_contents(
    sides: Sides, here: Client, there: Client, skip: Skip
) -> None:
    here.mkdir("/dir", ttl=1000)
    here.set("/dir/a", "1")
    copying = sides.copying(here)
    skip(1100)
    there.delete("/dir", recursive=True)
    sides.run(copying.keep_alive())
    assert files(there) == {"/dir/a": "1"}


def test_a_key_in_a_removed_directory_is_forgotten_after_its_time(sides: Sides, here: Client, skip: Skip) -> None:
    here.set("/dir/a", "1", ttl=1000)
    copying = sides.copying(here)
    sides.run(copying.accept([arrived(here.delete("/dir", recursive=True))]))
    skip(600)
    sides.run(copying.keep_alive())
    assert len(copying.destination.lifetimes) == 1
    skip(500)
    sides.run(copying.keep_alive())
    assert len(copying.destination.lifetimes) == 0


@pytest.mark.parametrize(("late", "key"), [("/dir/_hidden", "/dir/a"), ("/", "/dir/_hidden/a")])
def test_a_removal_that_one_watch_shows_late_loses_no_newer_key(
    sides: Sides, here: Client, there: Client, late: str, key: str
) -> None:
    """Both watches show the removal of `/dir`. The source is away at the first attempt to read it."""
    here.mkdir("/dir/_hidden")
    copying = sides.copying(here, "/dir/_hidden")
    (early,) = copying.applied.keys() - {late}
    removal, newer = here.delete("/dir", recursive=True), here.set(key, "1")
    sides.run(copying.accept([arrived(removal, early), arrived(newer, early)]))
    fail_next(sides.source, AWAY)
    sides.run(copying.accept([arrived(removal, late)]))
    sides.run(copying.accept([]))
    assert there.get(key).value == "1"


def test_the_late_removal_of_a_file_makes_room_for_newer_keys(sides: Sides, here: Client, there: Client) -> None:
    here.set("/dir", "a file")
    copying = Copying(sides.source, sides.destination(roots=("/", "/dir/_hidden")), ("/", "/dir/_hidden"), seen=0)
    sides.run(copying.accept([present(here)]))
    removal, newer = here.delete("/dir"), here.set("/dir/_hidden/a", "1")
    sides.run(copying.accept([arrived(newer, "/dir/_hidden")]))
    sides.run(copying.accept([arrived(removal)]))
    assert there.get("/dir/_hidden/a").value == "1"


def test_a_source_that_has_lost_data_is_not_copied_again(sides: Sides, here: Client, there: Client) -> None:
    here.set("/a", "1")
    copying = sides.copying(here)
    copying.advance("/", here.delete("/a").index + 1)
    copying.damaged.add("/")
    with pytest.raises(Refused, match="went back"):
        sides.run(copying.accept([]))
    assert files(there) == {"/a": "1"}


def test_a_silent_source_delays_the_renewals_only_for_a_short_look(
    sides: Sides, here: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    copying, timeouts = sides.copying(here), []

    def get(*_: object, timeout: float, **options: bool) -> None:
        timeouts.append(timeout)
        raise AWAY

    monkeypatch.setattr("etcdpy.mirror.tree.get", get)
    copying.damaged.add("/")
    sides.run(copying.accept([]))
    assert 0 < sum(timeouts) < HOLD_SECONDS / 2


def test_a_removal_that_both_watches_show_in_time_needs_no_new_copy(sides: Sides, here: Client, there: Client) -> None:
    here.mkdir("/dir/_hidden")
    copying = sides.copying(here, "/dir/_hidden")
    removal = here.delete("/dir", recursive=True)
    here.set("/later", "1")
    for root in ("/", "/dir/_hidden"):
        sides.run(copying.accept([arrived(removal, root)]))
    assert there.ls() == []


def test_a_damaged_root_is_copied_only_once(sides: Sides, here: Client, there: Client) -> None:
    copying = sides.copying(here)
    copying.damaged.add("/")
    for key in ("/before", "/after"):
        here.set(key, "1")
        sides.run(copying.accept([]))
    assert files(there) == {"/before": "1"}


def test_a_removal_in_its_order_needs_no_new_copy(sides: Sides, here: Client, there: Client) -> None:
    here.mkdir("/dir")
    copying = sides.copying(here)
    removal = here.delete("/dir", recursive=True)
    here.set("/later", "1")
    sides.run(copying.accept([arrived(removal)]))
    assert there.ls() == []


def test_a_source_that_is_away_shortens_no_ttl(sides: Sides, here: Client, there: Client, skip: Skip) -> None:
    here.set("/a", "1", ttl=1000)
    copying = sides.copying(here)
    skip(600)
    fail_next(sides.source, AWAY)
    sides.run(copying.keep_alive())
    assert (there.get("/a").ttl or 0) > 300


def test_a_time_counts_from_the_arrival_of_its_tree_or_event(
    sides: Sides, here: Client, there: Client, skip: Skip
) -> None:
    copying = sides.copying(here)
    here.set("/tree", "1", ttl=1000)
    arrivals = [present(here), arrived(here.set("/event", "1", ttl=1000))]
    skip(400)
    sides.run(copying.accept(arrivals))
    assert [500 < (node.ttl or 0) <= 600 for node in there.ls()] == [True, True]


def test_a_directory_with_a_foreign_key_is_neither_removed_nor_changed(
    sides: Sides, here: Client, there: Client
) -> None:
    here.set("/dir/ours", "1")
    copying = sides.copying(here)
    there.set("/dir/theirs", "1")
    there.set("/both", "theirs")
    here.delete("/dir", recursive=True)
    here.set("/both", "ours")
    sides.run(copying.accept([present(here)]))
    assert files(there) == {"/dir/theirs": "1", "/both": "theirs"}


def test_a_renewal_wakes_no_watch_and_spares_a_key_that_no_longer_expires(
    sides: Sides, here: Client, there: Client, skip: Skip
) -> None:
    here.mkdir("/dir", ttl=1000)
    for key in ("/dir/a", "/late", "/permanent"):
        here.set(key, "1", ttl=None if key == "/dir/a" else 1000)
    copying = sides.copying(here)
    here.set("/permanent", "1")
    before = {node.key: node.created_index for node in there.get("/", recursive=True).files()}
    for seconds in (600, 10_000):
        skip(seconds)
        sides.run(copying.keep_alive())
        assert there.get("/late").created_index == before["/late"]
        assert (there.get("/dir/a").created_index == before["/dir/a"]) == (seconds < 1000)


def test_the_source_is_asked_only_when_a_key_is_due_and_at_most_twice_in_a_second(
    sides: Sides, here: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    here.set("/a", "1", ttl=1000)
    copying = sides.copying(here)
    assert 400 < copying.seconds_until_look <= 500
    time = now() + 600
    monkeypatch.setattr("etcdpy.mirror.copying.now", lambda: time)
    assert copying.seconds_until_look == 0
    sides.run(copying.keep_alive())
    copying.destination.lifetimes.written("/b", Entry("1", 0.0), 1, time=0.0)
    assert copying.seconds_until_look == pytest.approx(0.5)
    sides.run(copying.keep_alive())
    assert "/b" in copying.destination.lifetimes


def test_a_long_copy_extends_ttls_in_between(sides: Sides, here: Client, there: Client, skip: Skip) -> None:
    here.set("/a", "1", ttl=1000)
    copying = sides.copying(here)
    skip(600)
    here.refresh("/a", 5000)
    sides.run(copying.accept([arrived(here.set("/b", "1"))]))
    assert (there.get("/a").ttl or 0) > 4000


def test_a_late_event_that_removes_nothing_of_another_root_needs_no_new_copy(
    sides: Sides, here: Client, there: Client
) -> None:
    here.mkdir("/dir/_hidden")
    here.mkdir("/other")
    copying = sides.copying(here, "/dir/_hidden")
    late = [here.delete("/other", recursive=True), here.set("/dir/a", "1")]
    sides.run(copying.accept([arrived(here.set("/dir/_hidden/a", "1"), "/dir/_hidden")]))
    here.set("/dir/_hidden/later", "1")
    sides.run(copying.accept([*map(arrived, late)]))
    assert files(there, "/dir/_hidden") == {"/dir/_hidden/a": "1"}


def test_a_look_without_an_extension_does_not_forget_whose_key_it_is(
    sides: Sides, here: Client, there: Client, skip: Skip
) -> None:
    here.set("/a", "1", ttl=1000)
    copying = sides.copying(here)
    skip(600)
    here.refresh("/a", 100)
    sides.run(copying.keep_alive())
    moved = there.set("/a", "moved", ttl=1000).index
    skip(300)
    here.refresh("/a", 5000)
    sides.run(copying.keep_alive())
    assert there.get("/a").modified_index == moved


def test_a_key_that_a_new_tree_has_replaced_is_still_extended(
    sides: Sides, here: Client, there: Client, skip: Skip
) -> None:
    here.set("/a", "old", ttl=1000)
    copying = sides.copying(here)
    here.set("/a", "new", ttl=1000)
    sides.run(copying.accept([present(here)]))
    skip(600)
    here.refresh("/a", 5000)
    sides.run(copying.keep_alive())
    assert (there.get("/a").ttl or 0) > 4000


def test_a_key_that_the_destination_refuses_stops_no_copy(sides: Sides, here: Client, there: Client) -> None:
    there.set("/dir", "theirs")
    here.set("/dir/a", "1", ttl=1000)
    sides.copying(here)
    assert [line.partition(":")[0] for line in sides.log] == ["The destination refuses /dir/a"]


def test_a_new_copy_without_permission_ends_the_mirror(sides: Sides, here: Client) -> None:
    copying = sides.copying(here)
    copying.damaged.add("/")
    fail_next(sides.source, PermissionDenied("no permission"))
    with pytest.raises(PermissionDenied):
        sides.run(copying.accept([]))


def test_a_new_tree_without_its_root_removes_it(sides: Sides, here: Client, there: Client) -> None:
    here.set("/dir/_hidden/a", "1")
    copying = sides.copying(here, "/dir/_hidden")
    index = here.delete("/dir/_hidden", recursive=True).index
    sides.run(copying.accept([Arrival("/dir/_hidden", Resync(None, index), now())]))
    with pytest.raises(KeyNotFound):
        there.get("/dir/_hidden")


def test_a_new_copy_of_one_root_keeps_the_events_of_the_others(sides: Sides, here: Client, there: Client) -> None:
    here.set("/_hidden", "1")
    copying = sides.copying(here, "/_hidden")
    here.delete("/_hidden")
    event = here.set("/key", "1")
    sides.run(copying.accept([arrived(event), Arrival("/_hidden", Resync(None, event.index), now())]))
    assert files(there) == {"/key": "1"}
