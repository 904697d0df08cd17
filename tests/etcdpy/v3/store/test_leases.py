"""The deadlines of leases. `test_store.py` tests their keys."""

from __future__ import annotations

from etcdpy.v3.store.leases import Leases

SECOND = 10**9


def test_leases_are_listed_by_their_present_deadline() -> None:
    leases = Leases()
    for id, ttl in ((7, 30), (8, 10), (9, 20)):
        leases.grant(id, ttl, 0)
    leases.renew([8], 15 * SECOND)
    assert leases.by_deadline() == [9, 8, 7]


def test_the_remaining_time_is_rounded_down_and_never_negative() -> None:
    lease = Leases().grant(7, 10, 0)
    assert [lease.remaining_seconds(now_ns) for now_ns in (0, 1, 12 * SECOND)] == [10, 9, 0]


def test_a_new_leader_gives_a_lease_at_most_its_ttl() -> None:
    leases = Leases()
    leases.grant(7, 2, 0)
    assert [leases.due(now * SECOND, 100 * SECOND, 5 * SECOND, 10) for now in (101, 102)] == [[], [7]]


def test_a_lease_with_a_moved_deadline_is_due_then_and_can_be_removed() -> None:
    leases = Leases()
    lease = leases.grant(7, 10, 100 * SECOND)
    leases.shift(-50 * SECOND)
    assert [leases.due(now * SECOND, 0, 0, 10) for now in (59, 60, 61)] == [[], [7], [7]]
    leases.remove(lease)
    assert leases.due(200 * SECOND, 0, 0, 10) == []
