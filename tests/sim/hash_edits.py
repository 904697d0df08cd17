"""Bugs in the comparison of the members' hashes."""

from __future__ import annotations

from .edits import Edit

HASH_EDITS = [
    Edit(
        "hashes_begin_late",
        "a member that is past the index hashes its newer state",
        "cluster.applier:Applier.at_index",
        "index == self.applied_index",
        "index <= self.applied_index",
    ),
    Edit(
        "old_members_are_asked_for_hashes",
        "members are compared during a rolling upgrade",
        "etcdpy.server.member.corruption_check:can_compare",
        "Version.parse(node.cluster_version) >= COMPARES_SINCE and ",
        "",
    ),
    Edit(
        "v3_hashes_include_compacted_versions",
        "the hash depends on how much memory compaction has freed",
        "etcdpy.server.member.data_hash:DataHash.__init__",
        "max(keys.compacted, 1)",
        "keys.history.first",
        seeds=100,
    ),
    Edit(
        "v3_hashes_include_counters",
        "the hash includes a number that a restart from a snapshot resets",
        "etcdpy.server.member.data_hash:DataHash.__init__",
        "auth.revision]",
        "auth.revision, v3.store.counters.puts]",
        seeds=100,
    ),
]
