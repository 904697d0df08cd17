"""The metrics of what requests hold in a member. If they stay up after the clients have gone, something leaks."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.process.scheduler import Share


class HeldMetrics(Collector):
    """Create it in the running event loop."""

    def __init__(self, machine: StateMachine) -> None:
        self._machine = machine
        self._memory = Share().memory

    def collect(self) -> Iterable[GaugeMetricFamily]:
        pins = self._machine.v2.store.pins + self._machine.v3.store.pins
        yield GaugeMetricFamily("etcdpy_store_pins", "Reads, snapshots and hashes that keep an old state.", pins)
        yield GaugeMetricFamily("etcdpy_reserved_bytes", "Memory for requests and responses.", self._memory.total)
        yield GaugeMetricFamily("etcdpy_tasks", "Tasks in the event loop.", len(asyncio.all_tasks()))
