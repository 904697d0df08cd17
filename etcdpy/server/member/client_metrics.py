"""The totals of all connections' records, and what has delayed or refused clients."""

from __future__ import annotations

from collections.abc import Iterable
from operator import attrgetter
from typing import Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from etcdpy.server.login.passwords import LIMITED
from etcdpy.server.process.record import DELAYS, REFUSALS, Record
from etcdpy.server.process.scheduler import Share

_TOTALS: Final = {
    "requests": ("etcdpy_client_requests_total", "Requests of clients, with the messages on streams."),
    "bytes_in": ("etcdpy_client_received_bytes_total", "Bytes from clients, without TLS."),
    "bytes_out": ("etcdpy_client_sent_bytes_total", "Bytes to clients, without TLS."),
    "cpu_seconds": ("etcdpy_client_cpu_seconds_total", "CPU time for clients, without Raft and TLS."),
}
_BY_REASON: Final = (
    ("etcdpy_client_delays_total", "Times that a client had to wait.", DELAYS, "delayed"),
    ("etcdpy_client_refusals_total", "Calls and connections that a limit has refused or ended.", REFUSALS, "refused"),
)


class ClientMetrics(Collector):
    """Create it in the running event loop."""

    def __init__(self) -> None:
        self._records = Share().records
        self._records.on_closed.append(self._add_closed)
        self._closed = dict.fromkeys(_TOTALS, 0.0)

    def close(self) -> None:
        if self._add_closed in self._records.on_closed:
            self._records.on_closed.remove(self._add_closed)

    def _add_closed(self, record: Record) -> None:
        for field in _TOTALS:
            self._closed[field] += getattr(record, field)

    def collect(self) -> Iterable[Metric]:
        """Rounds the sums, because another order of the same terms must not make a counter smaller."""
        records, closed = list(self._records.open), self._closed.copy()
        yield GaugeMetricFamily("etcdpy_client_connections", "Open connections of clients.", len(records))
        for field, (name, text) in _TOTALS.items():
            yield CounterMetricFamily(name, text, round(sum(map(attrgetter(field), records), closed[field]), 6))
        for name, text, counts, outcome in _BY_REASON:
            family = CounterMetricFamily(name, text, labels=["reason"])
            for reason, count in (*counts.items(), ("logins", LIMITED[outcome])):
                family.add_metric([reason], count)
            yield family
