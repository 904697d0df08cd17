"""The metrics of the v3 API, with the names of etcd 3.7 and of go-grpc-prometheus."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, TypeAlias

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.registry import Collector

from etcdpy.base.protocol.methods import DEFRAGMENT, Method
from etcdpy.server.histogram import RANGE_BUCKETS, Histogram
from etcdpy.server.v3.commands import AlarmKind, Op
from etcdpy.server.v3.rpc.counters import CODES, OK, Counters
from etcdpy.server.v3.rpc.kv import Keys
from etcdpy.server.v3.rpc.maintenance import Maintenance
from etcdpy.server.v3.rpc.snapshot import Snapshots
from etcdpy.server.v3.rpc.watch import WatchService
from etcdpy.server.v3.state_machine import VersionedStateMachine

Family: TypeAlias = CounterMetricFamily | GaugeMetricFamily | HistogramMetricFamily

_LABELS: Final = ["grpc_type", "grpc_service", "grpc_method"]
_ALERTED: Final = frozenset(
    (
        "OK",
        "Canceled",
        "Unknown",
        "FailedPrecondition",
        "ResourceExhausted",
        "Internal",
        "Unavailable",
        "DataLoss",
        "DeadlineExceeded",
    )
)
"""etcd's alerts and tests use these codes. They are exported before they occur, so `rate` sees the first failure."""
_OP_NAMES: Final = {
    Op.COMPACT: "Compaction",
    Op.LEASE_EXPIRE: "LeaseRevoke",
    Op.USER_REPLACE_PASSWORD: "UserChangePassword",
}
"""The commands for whose work etcd has another name."""
SLOW_APPLY_SECONDS: Final = 0.1


class V3Metrics(Collector):
    def __init__(
        self,
        counters: Counters,
        keys: Keys,
        watches: WatchService,
        machine: VersionedStateMachine,
        maintenance: Maintenance,
        snapshots: Snapshots,
        features: Mapping[str, bool],
    ) -> None:
        self._keys = keys
        self._features = features
        self._counters = counters
        self._watches = watches
        self._machine = machine
        self._maintenance = maintenance
        self._snapshots = snapshots

    def collect(self) -> Iterable[Family]:
        yield from self._of_calls()
        yield from self._of_latencies()
        yield self._of_commands()
        yield from self._of_maintenance()
        yield self._of_alarms()
        yield self._of_features()
        yield self._of_clients()
        yield from self._of_store()
        yield from self._of_operations()
        yield from self._of_watches()

    def count_slow(self) -> int:
        """The commands and ranges that took too long in the store."""
        machine, keys = self._machine, self._keys
        latencies = [*machine.applied.values(), *machine.refused.values(), keys.ranges, keys.failed_ranges]
        return sum(one.count_above(SLOW_APPLY_SECONDS) for one in latencies)

    def _of_calls(self) -> Iterator[Family]:
        started = CounterMetricFamily("grpc_server_started", "RPCs started, in gRPC and the gateway.", labels=_LABELS)
        handled = CounterMetricFamily("grpc_server_handled", "RPCs completed.", labels=[*_LABELS, "grpc_code"])
        received = CounterMetricFamily("grpc_server_msg_received", "Messages received.", labels=_LABELS)
        sent = CounterMetricFamily("grpc_server_msg_sent", "Messages sent.", labels=_LABELS)
        durations = HistogramMetricFamily("grpc_server_handling_seconds", "Latency of unary RPCs.", labels=_LABELS)
        for method, counted in self._counters.methods.items():
            labels, is_stream = _labels(method), method.streams_responses
            started.add_metric(labels, counted.started)
            received.add_metric(labels, counted.received if is_stream else counted.started)
            sent.add_metric(labels, counted.sent if is_stream else counted.handled[OK])
            for code, count in zip(CODES, counted.handled, strict=True):
                if count or code == "OK" or ((counted.started or is_stream) and code in _ALERTED):
                    handled.add_metric([*labels, code], count)
            if counted.started and not is_stream and not method.waits:
                durations.add_metric(labels, counted.durations.cumulative(), counted.durations.sum)
        yield from (started, handled, received, sent, durations)

    def _of_latencies(self) -> Iterator[Family]:
        requests = HistogramMetricFamily(
            "etcd_server_request_duration_seconds", "Latency of each type of request.", labels=["success", "type"]
        )
        for method, counted in self._counters.methods.items():
            if not counted.started or not (kind := _request_type(method)):
                continue
            total, failed = counted.durations.cumulative()[1:], counted.failures.cumulative()[1:]  # from 1 ms on
            passed = [(bound, count - part) for (bound, count), (_, part) in zip(total, failed, strict=True)]
            requests.add_metric(["true", kind], passed, counted.durations.sum - counted.failures.sum)
            if failed[-1][1]:
                requests.add_metric(["false", kind], failed, counted.failures.sum)
        ranges = HistogramMetricFamily(
            "etcd_server_range_duration_seconds", "Latency of ranges in the store.", labels=["success"]
        )
        for success, latencies in (("true", self._keys.ranges), ("false", self._keys.failed_ranges)):
            ranges.add_metric([success], latencies.cumulative(), latencies.sum)
        yield from (requests, ranges)

    def _of_commands(self) -> Family:
        family = HistogramMetricFamily(
            "etcd_server_apply_duration_seconds",
            "Time to apply each kind of committed v3 command to the store.",
            labels=["op", "success", "version"],
        )
        for success, by_op in (("true", self._machine.applied), ("false", self._machine.refused)):
            by_name: dict[str, Histogram] = {}
            for op, latencies in by_op.items():
                if any(latencies.counts):
                    by_name.setdefault(_op_name(Op(op)), Histogram(RANGE_BUCKETS)).add(latencies)
            for name, latencies in by_name.items():
                family.add_metric([name, success, "v3"], latencies.cumulative(), latencies.sum)
        return family

    def _of_maintenance(self) -> Iterator[Family]:
        maintenance, counted = self._maintenance, self._machine.store.counters
        for name, text, observed in (
            ("disk_backend_defrag_duration_seconds", "Duration of Defragment calls.", maintenance.defragmentations),
            ("disk_backend_snapshot_duration_seconds", "Duration of Snapshot calls.", self._snapshots.downloads),
            ("mvcc_hash_duration_seconds", "Duration of Hash calls.", maintenance.hashes),
            ("mvcc_hash_rev_duration_seconds", "Duration of HashKV calls.", maintenance.kv_hashes),
            ("debugging_lease_ttl_total", "The TTLs of granted leases, in seconds.", counted.lease_ttls),
            (
                "debugging_mvcc_db_compaction_total_duration_milliseconds",
                "Time to free the memory of a compaction. Clients are served meanwhile.",
                counted.compactions,
            ),
        ):
            yield HistogramMetricFamily(f"etcd_{name}", text, buckets=observed.cumulative(), sum_value=observed.sum)
        yield GaugeMetricFamily(
            "etcd_debugging_mvcc_db_compaction_last",
            "When the last compaction ended, since the Unix epoch. 0 if there was none since the start.",
            int(counted.compacted_at),
        )
        calls = self._counters.methods[DEFRAGMENT]
        yield GaugeMetricFamily(
            "etcd_disk_defrag_inflight", "1 while a Defragment call runs.", int(calls.started > sum(calls.handled))
        )

    def _of_alarms(self) -> Family:
        family = GaugeMetricFamily(
            "etcd_debugging_server_alarms", "1 for each alarm that is raised now.", labels=["alarm_type", "server_id"]
        )
        for member_id, kind in sorted(self._machine.alarms):
            if kind in (AlarmKind.NOSPACE, AlarmKind.CORRUPT):  # a client can raise any number
                family.add_metric([AlarmKind(kind).name, f"{member_id:x}"], 1)
        return family

    def _of_clients(self) -> Family:
        family = CounterMetricFamily(
            "etcd_server_client_requests",
            "gRPC calls by the version of their client.",
            labels=["client_api_version", "type"],
        )
        for labels, counted in self._counters.clients.items():
            family.add_metric(labels, counted.calls)
        return family

    def _of_features(self) -> Family:
        family = GaugeMetricFamily("etcd_server_feature_enabled", "Whether a feature is on.", labels=["name", "stage"])
        for name, is_enabled in self._features.items():
            family.add_metric([name, "ALPHA"], is_enabled)
        return family

    def _of_store(self) -> Iterator[Family]:
        keys = self._machine.store.keys
        yield GaugeMetricFamily("etcd_debugging_mvcc_keys_total", "Number of v3 keys.", len(keys.living))
        yield GaugeMetricFamily("etcd_debugging_mvcc_current_revision", "The current revision.", keys.revision)
        yield GaugeMetricFamily(
            "etcd_debugging_mvcc_compact_revision", "The compacted revision.", max(keys.compacted, 0)
        )
        yield GaugeMetricFamily("etcdpy_leases", "Number of leases.", len(keys.leases))
        yield GaugeMetricFamily(
            "etcd_debugging_auth_revision", "Revision of users and roles.", self._machine.auth.revision
        )

    def _of_operations(self) -> Iterator[Family]:
        counted = self._machine.store.counters
        for name, text, value in (
            ("mvcc_range", "Ranges seen by this member.", counted.ranges),
            ("mvcc_put", "Puts seen by this member.", counted.puts),
            ("mvcc_delete", "Deletes seen by this member.", counted.deletes),
            ("mvcc_txn", "Transactions seen by this member.", counted.txns),
            ("debugging_mvcc_events", "Events sent by this member.", counted.events),
            ("debugging_mvcc_db_compaction_keys", "Compacted versions of keys.", counted.compacted_versions),
            ("debugging_lease_granted", "Granted leases.", counted.leases_granted),
            ("debugging_lease_revoked", "Revoked leases.", counted.leases_revoked),
            (
                "debugging_lease_renewed",
                "Renewals of leases. Unlike in etcd, followers count them, too.",
                counted.leases_renewed,
            ),
            (
                "debugging_server_lease_expired",
                "Expired leases. Unlike in etcd, followers count them, too.",
                counted.leases_expired,
            ),
        ):
            yield CounterMetricFamily(f"etcd_{name}", text, value)
        yield GaugeMetricFamily("etcd_debugging_mvcc_total_put_size_in_bytes", "Size of all puts.", counted.put_bytes)

    def _of_watches(self) -> Iterator[Family]:
        watches = self._watches
        for name, text, value in (
            ("watcher_total", "Number of watches.", self._machine.store.watches.count),
            ("watch_stream_total", "Number of watch streams.", len(watches.sessions)),
            (
                "slow_watcher_total",
                "Number of watches whose events wait for their client.",
                self._machine.store.watches.count_slow(),
            ),
        ):
            yield GaugeMetricFamily(f"etcd_debugging_mvcc_{name}", text, value)


def _request_type(method: Method) -> str:
    """Empty for the methods that etcd doesn't measure."""
    service, name = method.path.split("/")[1:]
    if service == "etcdserverpb.Auth":
        return "Auth" + name.removeprefix("Auth")
    if name == "Compact":
        return "Compaction"
    return name if name in ("Range", "Put", "DeleteRange", "Txn", "LeaseGrant", "LeaseRevoke", "Alarm") else ""


def _op_name(op: Op) -> str:
    """As in etcd: `DeleteRange`, `AuthUserAdd`, `Compaction`."""
    name = _OP_NAMES.get(op) or op.name.title().replace("_", "")
    return f"Auth{name}" if name.startswith(("User", "Role")) else name


def _labels(method: Method) -> list[str]:
    kind = "bidi_stream" if method.streams_requests else "server_stream" if method.streams_responses else "unary"
    return [kind, *method.path.split("/")[1:]]
