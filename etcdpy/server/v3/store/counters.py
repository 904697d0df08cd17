"""What a member's store has done since the start of the process, for metrics. These numbers are not replicated."""

from __future__ import annotations

from etcdpy.server.histogram import COMPACTION_BUCKETS, TTL_BUCKETS, Histogram
from etcdpy.server.v3.store.transaction import DeleteResult, PutResult, TxnResult


class Counters:
    """As in etcd, the operations in a transaction count, too, and each comparison counts as a range. `put_bytes` is the
    size of all keys and values that were put. `events` counts those that watches have read. `compactions` has
    the milliseconds in which each one was freed, and `compacted_at` the end of the last one, since the Unix epoch."""

    def __init__(self) -> None:
        self.ranges = 0
        self.puts = 0
        self.put_bytes = 0
        self.deletes = 0
        self.txns = 0
        self.events = 0
        self.compacted_versions = 0
        self.compactions = Histogram(COMPACTION_BUCKETS)
        self.compacted_at = 0.0
        self.lease_ttls = Histogram(TTL_BUCKETS)
        self.leases_granted = 0
        self.leases_revoked = 0
        self.leases_renewed = 0
        self.leases_expired = 0

    def count_operations(self, txn: TxnResult) -> None:
        for result in txn.responses:
            if isinstance(result, PutResult):
                self.puts += 1
            elif isinstance(result, DeleteResult):
                self.deletes += 1
            elif isinstance(result, TxnResult):
                self.count_operations(result)
            else:
                self.ranges += 1
