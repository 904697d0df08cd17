"""Cluster time never goes back or ahead of the leader's, and doesn't follow wall clocks while there is a leader."""

from __future__ import annotations

import itertools

import pytest

from cluster.clock import ClusterClock, Reading, pack_reading, unpack_reading


class Time:
    def __init__(self, wall: int) -> None:
        self.monotonic = 1_000
        self.wall = wall
        self.clock = ClusterClock(lambda: self.monotonic, lambda: self.wall)

    def passes(self, ns: int) -> None:
        self.monotonic += ns
        self.wall += ns


def test_the_first_leader_uses_its_wall_clock() -> None:
    assert Time(wall=50_000).clock.stamp_ns() == 50_000


def test_a_follower_uses_the_leaders_time_instead_of_its_wall_clock() -> None:
    time = Time(wall=9_000_000)
    time.clock.set_by_leader(50_000)
    time.passes(700)
    assert time.clock.stamp_ns() == 50_700


def test_changing_the_wall_clock_does_not_change_the_clusters_time() -> None:
    time = Time(wall=50_000)
    time.clock.stamp_ns()
    time.wall += 3_600_000_000_000
    time.passes(10)
    assert time.clock.stamp_ns() == 50_010


def test_time_never_goes_back_when_an_older_stamp_arrives_late() -> None:
    time = Time(wall=0)
    time.clock.set_by_leader(50_000)
    time.clock.set_by_leader(40_000)
    assert time.clock.now_ns() == 50_000


def test_after_a_restart_the_time_is_not_earlier_than_the_last_applied_entry() -> None:
    time = Time(wall=10)
    time.clock.not_before(50_000)
    assert time.clock.stamp_ns() == 50_000


def test_a_wrong_wall_clock_is_corrected_after_a_restart_of_all_members() -> None:
    hour = 3_600_000_000_000
    before = Time(wall=10 * hour)
    before.clock.set_by_leader(4 * hour)  # this member's wall clock is six hours fast
    after = Time(wall=11 * hour)
    after.clock = ClusterClock(lambda: after.monotonic, lambda: after.wall, before.clock.ahead_of_wall_ns)
    assert after.clock.stamp_ns() == 5 * hour


def test_a_member_without_a_leader_keeps_the_saved_difference() -> None:
    time = Time(wall=10)
    time.clock = ClusterClock(lambda: time.monotonic, lambda: time.wall, 77)
    assert time.clock.ahead_of_wall_ns == 77


def test_a_new_leader_without_a_time_uses_that_of_its_voters() -> None:
    time = Time(wall=1_000_000)
    time.clock.set_by_voter(500)
    time.passes(10)
    time.clock.become_leader(2)
    assert (time.clock.is_known, time.clock.now_ns()) == (True, 510)


RIGHT, FAST, SLOW = Reading(True, 13_000, 1, 12_000), Reading(True, 16_000, 1, 1_000), Reading(True, 9_000, 1, 1_000)
RESTARTED = Reading(False, 13_000)


@pytest.mark.parametrize(
    ("readings", "now_ns"),
    [
        ((RIGHT, FAST), 13_000),
        ((RIGHT, FAST, FAST), 13_000),
        ((RESTARTED, FAST), 13_000),
        ((RIGHT, SLOW), 12_000),
        ((RIGHT, Reading(False, 5)), 12_000),
        ((RIGHT, Reading(False, 99_000)), 13_000),
        ((RIGHT, Reading(True, 11_500, 2, 11_000)), 11_500),
    ],
)
def test_no_wrong_clock_sets_a_new_leader_ahead_or_far_back(readings: tuple[Reading, ...], now_ns: int) -> None:
    for own, *votes in itertools.permutations(readings):
        time = Time(wall=own.now_ns)
        if own.is_known:
            time.clock.set_by_leader(own.heard_ns, own.heard_term)
            time.passes(own.now_ns - own.heard_ns)
        for vote in votes:
            time.clock.set_by_voter(0, unpack_reading(pack_reading(vote)))
        time.clock.become_leader(3)
        assert time.clock.stamp_ns() == now_ns


def test_a_follower_goes_back_to_the_time_of_a_new_leader() -> None:
    time = Time(wall=0)
    time.clock.set_by_leader(50_000, 2)
    time.clock.set_by_leader(40_000, 3)
    assert time.clock.reading == Reading(True, 40_000, 3, 40_000)


def test_a_time_from_the_wall_clock_counts_once_an_entry_with_it_is_applied() -> None:
    time = Time(wall=50_000)
    time.clock.become_leader()
    time.wall += 3_600_000_000_000
    time.passes(10)
    assert (time.clock.is_known, time.clock.now_ns()) == (False, 50_010)
    time.clock.not_before(40_000)
    assert not time.clock.is_known, "that is an old entry"
    stamp = time.clock.stamp_ns()
    assert not time.clock.is_known
    time.clock.not_before(stamp)
    time.passes(10)
    assert (time.clock.is_known, time.clock.now_ns()) == (True, 50_020)


def test_an_old_leader_adopts_the_time_of_the_new_one() -> None:
    """Members without a known time elected it. Then it was paused, and the others elected a new leader."""
    time = Time(wall=9_000_000)
    time.clock.become_leader()
    time.clock.stamp_ns()
    time.clock.set_by_leader(50_000)
    assert (time.clock.is_known, time.clock.now_ns()) == (True, 50_000)


def test_the_first_entry_with_a_time_from_the_wall_clock_confirms_it_while_later_ones_wait() -> None:
    time = Time(wall=50_000)
    first = time.clock.stamp_ns()
    time.passes(10)
    time.clock.stamp_ns()
    time.clock.not_before(first)
    assert time.clock.is_known


def test_a_slow_clock_is_not_earlier_than_any_applied_entry() -> None:
    time = Time(wall=0)
    time.clock.set_by_leader(100)
    for stamp in (500, 400):
        time.clock.not_before(stamp)
    assert time.clock.now_ns() == 500


def test_a_late_vote_does_not_set_back_the_time_of_a_leader() -> None:
    time = Time(wall=50_000)
    time.clock.stamp_ns()
    time.clock.set_by_voter(40_000)
    assert time.clock.now_ns() == 50_000


def test_an_old_leader_does_not_go_back_before_its_own_entries() -> None:
    time = Time(wall=0)
    time.clock.set_by_leader(50_000)
    time.passes(700)
    stamp = time.clock.stamp_ns()
    time.clock.set_by_leader(50_100)
    assert time.clock.now_ns() == stamp


def test_a_wall_clock_that_is_behind_the_log_does_not_set_the_time_back() -> None:
    time = Time(wall=10)
    time.clock.not_before(50_000)
    assert time.clock.now_ns() == 50_000


def test_a_time_that_is_only_assumed_is_not_kept_for_the_next_start() -> None:
    time = Time(wall=10)
    time.clock.not_before(50_000)
    assert time.clock.ahead_of_wall_ns == 0


def test_a_former_leader_follows_the_time_of_its_successor() -> None:
    time = Time(wall=50_000)
    time.clock.stamp_ns()
    time.clock.set_by_leader(60_000)
    time.passes(700)
    time.clock.not_before(55_000)
    time.clock.set_by_leader(60_100)
    assert time.clock.now_ns() == 60_100
