"""Leases, with the keys that are deleted when they end.

A lease ends at a time of the cluster's clock, which all members agree on. Time in which no client can renew must not
count. A new leader's term *prolongs* each lease to its whole TTL, as in etcd, but only once between two renewals.
Otherwise, elections could keep the lease of a dead client forever. Later terms give back the time since `counted_ns`,
the last time at which a leader has reported that it worked. A leader also reports the outages within its term. The
first entry of a term has no time, so the leases `await_time` until the next command.

For example, a lease of 10 s is granted at 0. An election at 8 moves its deadline to 18. The cluster stops at 11, and
has a leader again at 60. Now the deadline is 67.

`counted_ns` is 0 in clusters before version 0.5, which give no time back. It is also 0 without leases, because a
snapshot leaves out an unused store.

`_queue` has an entry for each lease, in the order in which `due` must look at them. It keeps the old deadline of a
renewed lease until that time comes, so a renewal doesn't touch it.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from heapq import merge
from itertools import islice
from typing import Final

from sortedcontainers import SortedList

from etcdpy.server.v3.errors import LEASE_EXISTS, LEASE_NOT_FOUND, RequestError

LEASES_AT_ONCE: Final = 1000
"""The number of leases in a slice of work."""

KEYS_AT_ONCE: Final = 10_000
"""Leases that end in one command have about so many keys at most, unless a single one has more."""

GRANTED: Final = 0
RENEWED: Final = 1
LOADED: Final = 2
"""Where a lease's `renewed_ns` comes from."""

_SECOND: Final = 1_000_000_000
_FEW_KEYS: Final = 16
_SPARSE_BYTES: Final = 300
"""A set with so many bytes for each key has lost most of its keys."""


class Lease:
    """`ttl` is in seconds, and `deadline_ns` in the cluster's time. `look_at_ns` and `promised_ns` are not
    replicated. The deadline counts from the proposal of a grant or renewal, but a client counts from the response,
    which a slow disk delays. So the leader keeps the lease until `promised_ns`: a TTL after it has applied that.

    `renewed_ns` is the time of the grant or the last renewal, for the member's log. The deadline can't tell it, because
    elections and outages move that. But a snapshot has only the deadline, so a `LOADED` lease has the latest time that
    is possible."""

    __slots__ = (
        "_in_order",
        "deadline_ns",
        "id",
        "is_prolonged",
        "keys",
        "look_at_ns",
        "promised_ns",
        "renewed_by",
        "renewed_ns",
        "ttl",
    )

    def __init__(self, id: int, ttl: int, deadline_ns: int, is_prolonged: bool = False) -> None:
        self.id = id
        self.is_prolonged = is_prolonged
        self.ttl = ttl
        self.deadline_ns = deadline_ns
        self.look_at_ns = deadline_ns
        self.promised_ns = 0
        self.renewed_ns = deadline_ns - ttl * _SECOND
        self.renewed_by = LOADED
        self.keys: set[bytes] = set()
        self._in_order: SortedList[bytes] | None = None  # only for many keys, after the first search

    def repacked(self) -> Lease:
        """An equal lease of new objects, which takes the place of this one. `+ 0` copies a number."""
        new = Lease(self.id + 0, self.ttl + 0, self.deadline_ns + 0, self.is_prolonged)
        if self.look_at_ns != self.deadline_ns:
            new.look_at_ns = self.look_at_ns + 0
        new.promised_ns, new.renewed_ns, new.renewed_by = self.promised_ns + 0, self.renewed_ns + 0, self.renewed_by
        if len(self.keys) <= KEYS_AT_ONCE or sys.getsizeof(self.keys) > _SPARSE_BYTES * len(self.keys):
            new.keys.update(self.keys)
        else:
            new.keys, new._in_order = self.keys, self._in_order
        return new

    def attach(self, key: bytes) -> None:
        if self._in_order is not None and key not in self.keys:
            self._in_order.add(key)
        self.keys.add(key)

    def detach(self, key: bytes) -> None:
        if self._in_order is not None:
            self._in_order.discard(key)
        self.keys.discard(key)

    def detach_all(self) -> list[bytes]:
        """Returns the keys, in order."""
        keys = sorted(self.keys)
        self.keys, self._in_order = set(), None
        return keys

    def first_key_from(self, begin: bytes) -> bytes | None:
        """The first key that is not before `begin`."""
        if self._in_order is None:
            if len(self.keys) <= _FEW_KEYS:
                return min([key for key in self.keys if key >= begin], default=None)
            self._in_order = SortedList(self.keys)
        found: bytes | None = next(self._in_order.irange(begin), None)
        return found

    def remaining_seconds(self, now_ns: int) -> int:
        """Rounded down. 0 for a lease that has expired, but whose end isn't applied yet."""
        return max(0, (max(self.deadline_ns, self.promised_ns) - now_ns) // _SECOND)

    def give_back(self, outage_ns: int, until_ns: int) -> None:
        """Afterwards, it has at most its TTL from the end of the outage on."""
        self.deadline_ns = max(self.deadline_ns, min(self.deadline_ns + outage_ns, until_ns + self.ttl * _SECOND))


class Leases:
    """Only the leader has a `leader_clock`, which tells the present cluster time."""

    def __init__(self, leases: Iterable[Lease] = ()) -> None:
        self.await_time = False
        self.counted_ns = 0
        self.leader_clock: Callable[[], int] | None = None
        self._leases = {lease.id: lease for lease in leases}
        self._queue = SortedList((lease.look_at_ns, lease.id) for lease in self._leases.values())

    def __len__(self) -> int:
        return len(self._leases)

    def __iter__(self) -> Iterator[Lease]:
        """All leases, in the order of their ids."""
        return iter(sorted(self._leases.values(), key=lambda lease: lease.id))

    def unordered(self) -> list[Lease]:
        return list(self._leases.values())

    def ids(self) -> list[int]:
        return list(self._leases)

    def repack(self, id: int) -> None:
        """Replaces the lease by a copy, if it still exists."""
        if id in self._leases:
            lease = self._leases.pop(id).repacked()
            self._leases[lease.id] = lease
            self._queue.remove((lease.look_at_ns, id))
            self._queue.add((lease.look_at_ns, lease.id))

    def get(self, id: int) -> Lease | None:
        return self._leases.get(id)

    def existing(self, id: int) -> Lease:
        lease = self._leases.get(id)
        if lease is None:
            raise RequestError(LEASE_NOT_FOUND)
        return lease

    def slices_by_deadline(self) -> Iterator[list[int]]:
        """Yield all ids in order of expiry, in slices that may be empty. Leases may change between two slices."""
        leases = list(self._leases.values())
        parts: list[list[tuple[int, int]]] = []
        for first in range(0, len(leases), LEASES_AT_ONCE):
            parts.append(sorted([(lease.deadline_ns, lease.id) for lease in leases[first : first + LEASES_AT_ONCE]]))
            yield []
        ordered = merge(*parts)
        while pairs := list(islice(ordered, LEASES_AT_ONCE)):
            yield [pair[1] for pair in pairs]

    def grant(self, id: int, ttl: int, now_ns: int) -> Lease:
        if id in self._leases:
            raise RequestError(LEASE_EXISTS)
        lease = self._leases[id] = Lease(id, ttl, now_ns + ttl * _SECOND)
        lease.renewed_ns, lease.renewed_by = now_ns, GRANTED
        self._queue.add((lease.look_at_ns, id))
        self._promise(lease)
        return lease

    def renew(self, ids: Sequence[int], now_ns: int) -> list[int]:
        """Returns the TTL of each lease, or 0 if there is no such lease."""
        ttls = []
        for id in ids:
            lease = self._leases.get(id)
            if lease is not None:
                lease.deadline_ns = now_ns + lease.ttl * _SECOND
                lease.is_prolonged = False
                lease.renewed_ns, lease.renewed_by = now_ns, RENEWED
                self._promise(lease)
            ttls.append(0 if lease is None else lease.ttl)
        return ttls

    def _promise(self, lease: Lease) -> None:
        if self.leader_clock is not None:
            lease.promised_ns = self.leader_clock() + lease.ttl * _SECOND

    def begin_term(self, counts_time: bool) -> None:
        self.await_time = bool(self._leases)
        if counts_time:
            self.count_time(1, 0)  # without an earlier report, no time has counted

    def prolong(self, now_ns: int) -> None:
        """Call this with the time of the first command after `begin_term`."""
        self.await_time = False
        for lease in self._leases.values():
            lease.promised_ns = 0
            if not lease.is_prolonged:
                lease.deadline_ns, lease.is_prolonged = now_ns + lease.ttl * _SECOND, True
        if self.counted_ns:
            self.count_time(now_ns, now_ns - self.counted_ns)

    def count_time(self, until_ns: int, outage_ns: int) -> None:
        """The time up to `until_ns` counts, except for a length of `outage_ns`."""
        if self._leases:
            self.counted_ns = max(self.counted_ns, until_ns)
        if outage_ns > 0:
            for lease in self._leases.values():
                lease.give_back(outage_ns, until_ns)

    def has_prolonged(self) -> bool:
        return any(lease.is_prolonged for lease in self._leases.values())

    def move(self, key: bytes, old_id: int, new_id: int) -> int:
        """Attaches a key to another lease, or to none (0). Returns the lease's own object for its id, because each
        number needs 32 bytes."""
        if old_id and old_id != new_id:
            self.existing(old_id).detach(key)
        if not new_id:
            return 0
        lease = self.existing(new_id)
        lease.attach(key)
        return lease.id

    def shift(self, later_ns: int) -> None:
        """Moves all deadlines, for a new cluster. The terms of the old one no longer count."""
        self.await_time, self.counted_ns = False, 0
        for lease in self._leases.values():
            lease.is_prolonged = False
            lease.deadline_ns += later_ns
            lease.renewed_ns += later_ns
            lease.look_at_ns = lease.deadline_ns
        self._queue = SortedList((lease.look_at_ns, lease.id) for lease in self._leases.values())

    def remove(self, lease: Lease) -> None:
        """The caller deletes the keys."""
        self._queue.remove((lease.look_at_ns, lease.id))
        del self._leases[lease.id]
        if not self._leases:
            self.counted_ns = 0

    def has_due(self, now_ns: int) -> bool:
        """Whether `due` has a lease to look at."""
        return bool(self._queue and self._queue[0][0] <= now_ns)

    def due(
        self, now_ns: int, leader_since_ns: int, election_timeout_ns: int, limit: int, resumed_ns: int = 0
    ) -> list[int]:
        """The ids of expired leases whose end the leader should propose now. It does one slice of work, and
        `has_due` says whether there may be more.

        Terms prolong no lease while the cluster has members of version 0.3, or just after a restore. Then the leader
        waits by itself: each client gets the time to find it, and a third of the TTL to renew once. Before version
        0.5, the log has no outages. Then the leader waits for a TTL after `resumed_ns`, the end of the last one.
        """
        ids: list[int] = []
        looked = keys = 0
        while self.has_due(now_ns) and len(ids) < limit and looked < LEASES_AT_ONCE and keys < KEYS_AT_ONCE:
            looked += 1
            lease = self._leases[self._queue.pop(0)[1]]
            ttl_ns = lease.ttl * _SECOND
            grace_end_ns = 0 if lease.is_prolonged else leader_since_ns + min(ttl_ns, election_timeout_ns + ttl_ns // 3)
            lease.look_at_ns = max(lease.deadline_ns, lease.promised_ns, grace_end_ns, resumed_ns + ttl_ns)
            if lease.look_at_ns <= now_ns:
                ids.append(lease.id)
                keys += len(lease.keys)
            else:
                self._queue.add((lease.look_at_ns, lease.id))
        self._queue.update((self._leases[id].look_at_ns, id) for id in ids)  # in case the proposal gets lost
        return ids
