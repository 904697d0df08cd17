"""The versioned store of etcd's v3 API: keys, transactions, compaction, leases and watches.

The operations work as in etcd 3.5. `now_ns` is the cluster's time in nanoseconds since the epoch. The store knows
nothing about Raft, HTTP and protobuf, and uses no clock.

Invariants
- The state depends only on the operations and their `now_ns`.
- An operation that changes something gets one revision for all its changes. An operation that fails changes nothing.
- Watchers are notified after each revision, and before the next operation.

Operations get the named tuples in `etcdpy.server.v3.commands`, and raise `RequestError`. `etcdpy.server.v3.checks` must
have accepted them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from etcdpy.server.v3.commands import DeleteRange, Put, Range, Txn
from etcdpy.server.v3.store import compaction, ranges, read_transaction, transaction
from etcdpy.server.v3.store.counters import Counters
from etcdpy.server.v3.store.frozen import FrozenKeys
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.leases import Lease
from etcdpy.server.v3.store.ranges import RangeResult
from etcdpy.server.v3.store.runs import LARGE
from etcdpy.server.v3.store.state_hash import StateHash
from etcdpy.server.v3.store.transaction import DeleteResult, PutResult, TxnResult
from etcdpy.server.v3.store.watcher import Events, Watcher
from etcdpy.server.v3.store.watches import Watches

LEASE_BYTES: Final = 480


class Store:
    """The public attributes are for snapshots, statistics and leases. Change them only through the methods."""

    def __init__(self) -> None:
        self.keys = Keyspace()
        self.watches = Watches()
        self.counters = Counters()
        self.trim_waiters = 0  # requests that wait for `trim`; background work gives up its pin for them
        self._pins: dict[int, int] = {}

    @property
    def revision(self) -> int:
        return self.keys.revision

    @property
    def bytes(self) -> int:
        """The approximate memory for everything."""
        return self.keys.bytes + LEASE_BYTES * len(self.keys.leases)

    # Reads

    def range(self, request: Range) -> RangeResult:
        self.counters.ranges += 1
        return ranges.read(self.keys, request)

    def begin_range(self, request: Range) -> RangeResult:
        """Like `range`, but leaves the work for a range of several keys to the result's `rest`."""
        self.counters.ranges += 1
        return ranges.begin(self.keys, request)

    def begin_read_txn(self, command: Txn) -> TxnResult:
        """Like `begin_txn` for a transaction of ranges, but comparisons of several keys are left to `rest`, too."""
        if not any(compare.end for compare in command.compares):
            return self.begin_txn(command)
        return self._end_txn(command, read_transaction.begin(self.keys, command, self.counters.count_operations))

    def hash(self, revision: int = 0) -> StateHash:
        """Begins a hash of all keys at a revision (0: the newest one)."""
        return StateHash(self.keys, revision)

    # Writes

    def put(self, command: Put) -> PutResult:
        if command.lease:
            self.keys.leases.existing(command.lease)
        result = transaction.put(self.keys, command)
        self.counters.puts += 1
        self.counters.put_bytes += len(command.key) + len(command.value)
        self._commit()
        return result

    def delete_range(self, command: DeleteRange) -> DeleteResult:
        result = transaction.delete_range(self.keys, command)
        self.counters.deletes += 1
        self._commit()
        return result

    def txn(self, command: Txn) -> TxnResult:
        """Also executes transactions that only read. These don't need the log."""
        return self._end_txn(command, transaction.execute(self.keys, command))

    def begin_txn(self, command: Txn) -> TxnResult:
        """Like `txn`, but leaves the work for its ranges to the result's `rest`. So it accepts more of them."""
        return self._end_txn(command, transaction.begin(self.keys, command))

    def _end_txn(self, command: Txn, result: TxnResult) -> TxnResult:
        counters = self.counters
        counters.txns += 1
        counters.ranges += len(command.compares)
        counters.count_operations(result)
        for record in self.keys.changes:
            if record.version:
                counters.put_bytes += len(record.key) + len(record.value)
        self._commit()
        return result

    # Compaction

    def compact(self, revision: int) -> None:
        """Makes everything before the revision unreadable."""
        compaction.compact(self.keys, revision)

    def trim(self, limit: int, revision: int | None = None) -> bool:
        """Frees the memory of at most `limit` versions, up to a compacted revision (None: the last one). Returns
        whether there may be more."""
        before = self.keys.freed
        has_more = compaction.trim(self.keys, limit, revision)
        self.counters.compacted_versions += self.keys.freed - before
        return has_more

    def is_trimmed(self, revision: int) -> bool:
        """Whether the memory of a compaction at this revision is free."""
        return self.keys.trimmed >= revision

    @property
    def pins(self) -> int:
        return sum(self._pins.values())

    def pin(self, revision: int) -> None:
        """A read in steps keeps this revision and all later ones, until `unpin`."""
        self._pins[revision] = self._pins.get(revision, 0) + 1

    def unpin(self, revision: int) -> None:
        self._pins[revision] -= 1
        if not self._pins[revision]:
            del self._pins[revision]

    def may_trim(self, revision: int) -> bool:
        """Whether no read needs the versions before this revision."""
        return not self._pins or min(self._pins) >= revision

    # Leases

    def grant_lease(self, id: int, ttl: int, now_ns: int) -> Lease:
        lease = self.keys.leases.grant(id, ttl, now_ns)
        self.counters.leases_granted += 1
        self.counters.lease_ttls.observe(float(ttl))
        return lease

    def revoke_lease(self, id: int) -> None:
        """Deletes the lease and its keys, in one revision."""
        lease = self.keys.leases.existing(id)
        self.keys.delete_all([self.keys.living[key] for key in lease.detach_all()])
        self.keys.leases.remove(lease)
        self.counters.leases_revoked += 1
        self._commit()

    def renew_leases(self, ids: Sequence[int], now_ns: int) -> list[int]:
        """Returns the TTL of each lease in seconds, or 0 if there is no such lease."""
        ttls = self.keys.leases.renew(ids, now_ns)
        self.counters.leases_renewed += len(ttls) - ttls.count(0)
        return ttls

    def expire_leases(self, ids: Sequence[int], now_ns: int, before_each: Callable[[Lease], object] = bool) -> None:
        """Revokes those of the leases that have expired. Each one has its own revision, as in etcd."""
        for id in ids:
            lease = self.keys.leases.get(id)
            if lease is not None and lease.deadline_ns <= now_ns:
                before_each(lease)
                self.revoke_lease(id)
                self.counters.leases_expired += 1

    # Watches

    def watch(self, watcher: Watcher) -> None:
        """Begins a watch. It may have unread events immediately."""
        self.watches.add(watcher, self.keys)

    def unwatch(self, watcher: Watcher) -> None:
        """Ends a watch: `on_events` isn't called again. May be called twice."""
        self.watches.remove(watcher)

    def read_events(self, watcher: Watcher) -> Events:
        """The next events of a watch. There are more while `watcher.unread` is not 0. Raises RequestError COMPACTED if
        compaction has overtaken the watch."""
        events = self.watches.read(watcher, self.keys)
        self.counters.events += len(events.records)
        return events

    # Snapshots

    def freeze(self) -> FrozenKeys:
        """The present state. The caller must close it."""
        revision = max(self.keys.compacted, 1)
        self.pin(revision)
        return FrozenKeys(self.keys, partial(self.unpin, revision))

    def make_room(self) -> None:
        """Lets go of all keys directly before `restore`, so that the memory needn't hold two states."""
        revision = self.keys.revision
        self.keys = Keyspace()
        compaction.leave_only_living(self.keys, revision)

    def restore(self, keys: Keyspace) -> None:
        """Replaces the whole state. Watches continue with the events that they missed."""
        revision = self.keys.revision
        self.keys = keys
        self.watches.catch_up(revision, keys)

    def begin_again(self, step: int) -> None:
        """Prepares the state of a backup for a new cluster: the revision rises by `step`, and only living keys stay."""
        compaction.leave_only_living(self.keys, self.keys.revision + step)

    def jump_to(self, revision: int) -> None:
        """Raises the revision again, with no write since `begin_again`. Watches of skipped revisions are compacted."""
        previous = self.keys.revision
        compaction.skip_to(self.keys, revision)
        self.watches.catch_up(previous, self.keys)

    def _commit(self) -> None:
        slot = self.keys.commit()
        if slot is not None and self.watches.count:
            is_large = isinstance(slot, list) and len(slot) > LARGE
            self.watches.notify(slot, self.keys.history.runs(self.keys.revision) if is_large else None)
