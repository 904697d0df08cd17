"""Bugs in the watches, leases and compaction of the v3 store. Only the seeds with v3 clients can find them."""

from __future__ import annotations

from .edits import Edit

V3_EDITS = [
    # Watches.
    Edit(
        "v3_watches_do_not_catch_up",
        "v3 watches miss the events that a snapshot contains",
        "etcdpy.v3.store.store:Store.restore",
        "self.watches.catch_up(revision, keys)",
        "pass",
        seeds=100,
    ),
    Edit(
        "v3_watches_skip_their_start",
        "a resumed v3 watch misses its first revision",
        "etcdpy.v3.store.watches:Watches.add",
        "if watcher.start <= keys.revision:",
        "if watcher.start < keys.revision:",
        seeds=100,
    ),
    Edit(
        "v3_watches_see_one_key_of_a_transaction",
        "only the first change of a revision wakes v3 watches",
        "etcdpy.v3.store.watches:Watches.notify",
        " or _wants_any(watcher, slot, runs)",
        "",
    ),
    Edit(
        "v3_watches_begin_early",
        "a v3 watch at a member that is behind gets events before its start",
        "etcdpy.v3.store.watches:Watches._wake",
        " and revision >= watcher.start",
        "",
        seeds=200,
    ),
    Edit(
        "v3_watches_ignore_compaction",
        "a v3 watch skips compacted revisions without an error",
        "etcdpy.v3.store.watches:Watches.read",
        "raise RequestError(COMPACTED)",
        "revision = watcher.unread = keys.compacted",
    ),
    # Leases.
    Edit(
        "v3_renewed_leases_expire",
        "a lease that was renewed after the leader proposed its expiry ends",
        "etcdpy.v3.store.store:Store.expire_leases",
        " and lease.deadline_ns <= now_ns",
        "",
    ),
    Edit(
        "v3_renewals_do_nothing",
        "a renewal is acknowledged, but the deadline stays",
        "etcdpy.v3.store.leases:Leases.renew",
        "lease.deadline_ns = now_ns + lease.ttl * _SECOND",
        "pass",
    ),
    Edit(
        "v3_keys_outlive_their_lease",
        "the keys of a revoked lease stay",
        "etcdpy.v3.store.store:Store.revoke_lease",
        "lease.detach_all()",
        "lease.detach_all()[1:]",
    ),
    Edit(
        "v3_keys_keep_their_old_lease",
        "a key that was put with another lease stays attached to the old one",
        "etcdpy.v3.store.leases:Leases.move",
        "if old_id and old_id != new_id:",
        "if old_id and not new_id:",
    ),
    Edit(
        "v3_snapshots_lose_renewals",
        "a snapshot has the first deadline of a renewed lease",
        "etcdpy.v3.store.snapshot:_values",
        "lease.deadline_ns",
        "lease.look_at_ns",
    ),
    # Compaction.
    Edit(
        "v3_compaction_frees_too_much",
        "compaction frees versions that the compacted revision needs",
        "etcdpy.v3.store.compaction:trim",
        "keys.uncut = iter(history.at(target))",
        "keys.uncut = iter(history.at(min(target + 1, keys.revision)))",
    ),
    Edit(
        "v3_compacted_revisions_are_read",
        "a range before the compacted revision gets no error",
        "etcdpy.v3.store.ranges:begin",
        "elif revision < keys.compacted:",
        "elif revision < keys.compacted - 1:",
    ),
    Edit(
        "v3_compaction_forgets_deletions",
        "a watch at the compacted revision misses its deletions (etcd 18089)",
        "etcdpy.v3.store.watches:_next_events",
        "if watcher.wants(slot):",
        "if watcher.wants(slot) and (slot.version or revision != keys.compacted):",
        seeds=200,
    ),
]
