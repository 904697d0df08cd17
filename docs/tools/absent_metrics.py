"""The metrics of etcd that a member lacks, and why. tests/programs/test_metrics_of_etcd.py keeps this list true."""

from __future__ import annotations

from collections.abc import Iterator

ETCD_VERSION = "3.7.5"
GROUPS = {
    "There is no database file": (
        "The store is in memory, so nothing is committed to bbolt. A write is durable with the fsync of the WAL, which"
        " `etcd_disk_wal_fsync_duration_seconds` measures. `etcdpy_store_pins` counts the open reads.",
        """etcd_disk_backend_commit_duration_seconds
        etcd_debugging_disk_backend_commit_rebalance_duration_seconds
        etcd_debugging_disk_backend_commit_spill_duration_seconds
        etcd_debugging_disk_backend_commit_write_duration_seconds
        etcd_mvcc_db_open_read_transactions""",
    ),
    "A snapshot is one file": (
        "It is encoded while it is written, and no database file comes with it. See"
        " `etcd_debugging_snap_save_total_duration_seconds` and `etcd_snap_fsync_duration_seconds`. While a member"
        " loads the leader's snapshot, it can't respond to a scrape.",
        """etcd_debugging_snap_save_marshalling_duration_seconds
        etcd_snap_db_fsync_duration_seconds
        etcd_snap_db_save_total_duration_seconds
        etcd_server_snapshot_apply_in_progress_total""",
    ),
    "A compaction locks nothing": (
        "It frees memory in short steps between requests. `etcdpy_event_loop_lag_seconds` shows any long pause.",
        """etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds
        etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds""",
    ),
    "Watches have no queue and no send loop": (
        "Each watch reads its events from the store's history. `etcd_debugging_mvcc_slow_watcher_total` counts those"
        " that are behind.",
        """etcd_debugging_mvcc_pending_events_total
        etcd_debugging_server_watch_send_loop_control_stream_duration_seconds
        etcd_debugging_server_watch_send_loop_progress_duration_seconds
        etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds
        etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds""",
    ),
    "Another metric has the answer": (
        "`grpc_server_handled_total` counts the results of `MemberPromote` and of streams, by `grpc_method` and"
        " `grpc_code`. A message that can't be received ends its connection, which"
        " `etcd_network_disconnected_peers_total` counts. A write to the WAL is measured together with its fsync.",
        """etcd_server_learner_promote_successes
        etcd_server_learner_promote_failures
        etcd_network_server_stream_failures_total
        etcd_network_peer_received_failures_total
        etcd_disk_wal_write_duration_seconds""",
    ),
    "There is no Go, and no gRPC proxy": (
        "The metrics of Go's runtime, whose names begin with `go_`, are missing, too.",
        """etcd_server_go_version
        etcd_grpc_proxy_cache_hits_total
        etcd_grpc_proxy_cache_keys_total
        etcd_grpc_proxy_cache_misses_total
        etcd_grpc_proxy_events_coalescing_total
        etcd_grpc_proxy_watchers_coalescing_total""",
    ),
}
"""For each heading, the reason and the names."""


def names() -> set[str]:
    return {name for _, listed in GROUPS.values() for name in listed.split()}


def section() -> Iterator[str]:
    yield "## Metrics of etcd that are missing"
    yield (
        f"A member has all `etcd_` metrics of etcd {ETCD_VERSION}, except these {len(names())}. etcd's own dashboard"
        " and alerts use only the first one."
    )
    for heading, (reason, listed) in GROUPS.items():
        yield f"### {heading}"
        yield reason
        yield "\n".join(f"- `{name}`" for name in listed.split())
