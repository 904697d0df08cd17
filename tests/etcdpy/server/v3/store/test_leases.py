"""The deadlines of leases. `test_store.py` tests their keys."""

from __future__ import annotations

import pytest

from etcdpy.server.v3.commands import DeleteRange, Put
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.store.leases import Leases
from etcdpy.server.v3.store.store import Store

SECOND = 10**9


def test_leases_are_listed_by_their_present_deadline() -> None:
    leases = Leases()
    for id, ttl in ((7, 30), (8, 10), (9, 20)):
        leases.grant(id, ttl, 0)
    leases.renew([8], 15 * SECOND)
    assert [lease for ids in leases.slices_by_deadline() for lease in ids] == [9, 8, 7]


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


def test_a_renewed_lease_is_due_at_its_new_deadline() -> None:
    leases = Leases()
    leases.grant(7, 10, 100 * SECOND)
    leases.renew([7], 105 * SECOND)
    assert [leases.due(now * SECOND, 0, 0, 10) for now in (110, 114, 115)] == [[], [], [7]]


def test_a_lease_ends_only_the_keys_that_it_still_has_in_one_revision() -> None:
    store = Store()
    for id in (7, 8):
        store.grant_lease(id, 10, 0)
    for key in (b"kept", b"moved", b"freed", b"deleted"):
        store.put(Put(key, b"", 7))
    store.delete_range(DeleteRange(b"deleted"))
    for put in (Put(b"moved", b"", 8), Put(b"freed"), Put(b"deleted")):
        store.put(put)
    revision = store.revision
    store.revoke_lease(7)
    assert {record.key for record in store.keys.living.values()} == {b"moved", b"freed", b"deleted"}
    assert store.revision == revision + 1


def test_a_put_with_an_unknown_lease_changes_nothing() -> None:
    store = Store()
    store.grant_lease(7, 10, 0)
    store.put(Put(b"a", b"", 7))
    size = store.bytes
    for key in (b"a", b"new"):
        with pytest.raises(RequestError, match="lease not found"):
            store.put(Put(key, b"", 9))
    assert (store.bytes, store.keys.leases.existing(7).keys) == (size, {b"a"})


def test_the_order_of_the_leases_in_a_snapshot_does_not_depend_on_their_grants() -> None:
    leases = Leases()
    for id in (9, -7, 8):
        leases.grant(id, 10, 0)
    assert [lease.id for lease in leases] == [-7, 8, 9]


def test_a_lease_that_was_renewed_after_the_proposal_of_its_end_stays() -> None:
    store = Store()
    store.grant_lease(7, 10, 0)
    store.renew_leases([7], 11 * SECOND)
    store.expire_leases([7], 12 * SECOND)
    assert store.keys.leases.get(7)


def test_a_lease_that_was_revoked_before_its_expiry_is_applied_does_not_stop_the_others() -> None:
    store = Store()
    store.grant_lease(8, 10, 0)
    store.expire_leases([7, 8], 10 * SECOND)
    assert len(store.keys.leases) == 0
