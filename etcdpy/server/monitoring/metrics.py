"""The metrics of the member itself. The names are etcd's (etcd 3.4: etcdserver/metrics.go,
api/etcdhttp/metrics.go, wal/metrics.go). Each API adds its own metrics.

The server only counts. The numbers are converted for Prometheus when `/metrics` is read.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.registry import Collector

from etcdpy.base.protocol.framing import TRAFFIC
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.etcd_version import ETCD_VERSION
from etcdpy.server.histogram import Histogram
from etcdpy.server.monitoring.sources import Sources

Family = CounterMetricFamily | GaugeMetricFamily | HistogramMetricFamily


class MemberMetrics(Collector):
    def __init__(self, cluster: ClusterService, sources: Sources) -> None:
        self._cluster = cluster
        self._sources = sources

    def collect(self) -> Iterable[Family]:
        yield from self._of_raft()
        yield from self._of_versions()
        yield from self._of_disk()
        yield from self._of_disk_lag()
        yield from self._of_process()
        yield from self._of_corruption_checks()

    def _of_raft(self) -> Iterator[Family]:
        node = self._cluster.node
        status = node.status
        own = node.membership.get(status.member_id)
        yield GaugeMetricFamily(
            "etcd_server_has_leader", "1 if this member knows a leader, and 0 if not.", int(status.lead != 0)
        )
        yield GaugeMetricFamily("etcd_server_is_leader", "Whether this member is leader.", int(self._cluster.is_leader))
        yield GaugeMetricFamily(
            "etcd_server_is_learner", "Whether this member is a learner.", int(own is not None and own.is_learner)
        )
        yield GaugeMetricFamily(
            "etcd_server_proposals_committed_total", "The Raft index of the last committed entry.", status.raft_index
        )
        yield GaugeMetricFamily(
            "etcd_server_proposals_applied_total", "The Raft index of the last applied entry.", status.applied_index
        )
        yield GaugeMetricFamily(
            "etcd_server_proposals_pending",
            "Writes that this member has proposed, and that wait for their result.",
            node.proposals_pending,
        )
        yield CounterMetricFamily(
            "etcd_server_proposals_failed",
            "Writes that got no result: they timed out, or their client gave up first.",
            node.proposals_failed - node.client_proposals_failed + self._sources.failed_writes(),
        )
        yield CounterMetricFamily(
            "etcd_server_leader_changes_seen", "Times that this member has seen a new leader.", node.leader_changes
        )
        yield CounterMetricFamily(
            "etcd_server_slow_read_indexes",
            "Times that linearizable reads had to ask the leader again after an election timeout, or have timed out.",
            node.slow_read_indexes,
        )
        yield CounterMetricFamily(
            "etcd_server_read_indexes_failed",
            "ReadIndex requests that were dropped, or lost with their leader. Their reads ask again.",
            node.failed_read_indexes,
        )
        yield CounterMetricFamily(
            "etcd_server_slow_apply",
            "Commands and ranges of v3 that took more than about 0.1 s in the store, and such requests for v2 keys.",
            self._sources.slow_applies(),
        )

    def _of_corruption_checks(self) -> Iterator[Family]:
        yield GaugeMetricFamily(
            "etcdpy_corruption_check_timestamp_seconds",
            "When this member's data was last compared with other members, since the Unix epoch.",
            self._sources.compared_at(),
        )
        yield CounterMetricFamily(
            "etcdpy_corruption_check_seconds", "Time spent on hashing this member's data.", self._sources.hash_seconds()
        )

    def _of_versions(self) -> Iterator[Family]:
        node = self._cluster.node
        yield labelled("etcd_server_id", "Server ID in hexadecimal.", "server_id", f"{node.status.member_id:x}")
        yield labelled(
            "etcd_server_version",
            "The version of etcd whose behaviour this member has.",
            "server_version",
            ETCD_VERSION,
        )
        minor = self._cluster.etcd_version.rpartition(".")[0]
        yield labelled(
            "etcd_cluster_version", "The version of etcd that the cluster reports.", "cluster_version", minor
        )
        family = GaugeMetricFamily(
            "etcdpy_member_version", "Which version of etcdpy each connected member runs.", labels=["member", "version"]
        )
        for member_id, version in node.member_versions().items():
            if version is not None:
                family.add_metric([f"{member_id:x}", version], 1)
        yield family
        yield labelled("etcdpy_cluster_version", "The version that all members have.", "version", node.cluster_version)
        yield GaugeMetricFamily(
            "etcdpy_compiled",
            "1 if this member runs compiled modules, and 0 if it is plain Python, which is slower.",
            int(self._sources.is_compiled),
        )

    def _of_disk(self) -> Iterator[Family]:
        sources, usage = self._sources, self._sources.disk_usage
        yield histogram(
            "etcd_disk_wal_fsync_duration_seconds", "Latency of fsyncs of the write-ahead log.", sources.fsyncs
        )
        yield GaugeMetricFamily(  # etcd's type
            "etcd_disk_wal_write_bytes_total", "Bytes written to the write-ahead log.", sources.log_bytes()
        )
        yield histogram("etcd_snap_fsync_duration_seconds", "Latency of fsyncs of snapshots.", sources.snapshot_fsyncs)
        yield histogram(
            "etcd_debugging_snap_save_total_duration_seconds",
            "Time to write a snapshot file, with its pauses for clients. Unlike etcd's, it contains the whole store.",
            sources.snapshot_saves,
        )
        yield GaugeMetricFamily("etcdpy_log_size_bytes", "Size of the write-ahead log's files.", usage.log_bytes)
        yield GaugeMetricFamily("etcdpy_snapshots_size_bytes", "Size of all snapshot files.", usage.snapshot_bytes)
        yield GaugeMetricFamily("etcdpy_disk_free_bytes", "Free space on the disk of the log.", usage.free_bytes)
        files, lacks_space = self._cluster.files, self._cluster.node.disk.lacks_space
        yield GaugeMetricFamily(
            "etcdpy_disk_full", "Whether writes are refused for lack of space, here or on peers.", int(lacks_space)
        )
        yield CounterMetricFamily("etcdpy_damaged_files", "Data files found corrupt or deleted.", files.damages)
        yield CounterMetricFamily("etcdpy_checkpoints", "Snapshots that have replaced all older files.", files.made)

    def _of_disk_lag(self) -> Iterator[Family]:
        lag = self._cluster.node.lag
        yield GaugeMetricFamily(
            "etcdpy_disk_slow",
            "1 if the log's fsyncs keep taking over 20 ms, or a write to the log has stalled.",
            int(lag.is_slow or lag.is_stalled),
        )
        yield GaugeMetricFamily(
            "etcdpy_disk_pending_save_seconds", "Age of the unfinished write to the log, or 0.", lag.pending_seconds
        )
        yield GaugeMetricFamily(
            "etcdpy_disk_unsaved_bytes", "Size of the entries that wait for this member's disk.", lag.unsaved_bytes
        )
        yield GaugeMetricFamily(
            "etcdpy_durable_index",
            "The Raft index of the last entry on this member's disk.",
            self._sources.durable_index(),
        )

    def _of_process(self) -> Iterator[Family]:
        yield CounterMetricFamily(
            "etcdpy_auto_rejoins", "Times that this member has rejoined with a new ID.", self._sources.rejoins
        )
        yield CounterMetricFamily(
            "etcdpy_peer_replacements",
            "Peers that this member has replaced as the leader, because they had lost their data.",
            self._sources.replaced_peers(),
        )
        for way, count in (("received", TRAFFIC.received_bytes), ("sent", TRAFFIC.sent_bytes)):
            yield CounterMetricFamily(f"etcd_network_client_grpc_{way}_bytes", f"Bytes of gRPC messages {way}.", count)
        yield GaugeMetricFamily(
            "etcdpy_event_loop_lag_seconds",
            "Longest time in the last 30 to 60 seconds that the member was too busy to react.",
            self._sources.event_loop.seconds,
        )
        family = GaugeMetricFamily(
            "etcdpy_certificate_expiry_timestamp_seconds",
            "When the first certificate in a TLS file expires, since the Unix epoch.",
            labels=["file"],
        )
        for path, expiry in self._sources.certificates().items():
            family.add_metric([path], expiry)
        yield family


def labelled(name: str, text: str, label: str, value: str) -> GaugeMetricFamily:
    """A value that is not a number, as a label."""
    family = GaugeMetricFamily(name, text, labels=[label])
    family.add_metric([value], 1)
    return family


def histogram(name: str, text: str, counted: Histogram) -> HistogramMetricFamily:
    return HistogramMetricFamily(name, text, buckets=counted.cumulative(), sum_value=counted.sum)
