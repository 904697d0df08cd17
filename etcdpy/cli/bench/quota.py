"""Limits the benchmark's writes to what every member's quota can spare.

A full store refuses all writers, and v3 keeps each write until a compaction. Polling the store's size alone would be
too slow for large values, so writes are counted against an allowance before they are sent. The allowance is half of the
free space, and ends at 80% of the quota, where members warn. A store at 20% may grow to 60%, one at 70% to 80%.
"""

from __future__ import annotations

import asyncio
import math
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import click

from etcdpy.cli.bench.result import Workload
from etcdpy.cli.clients import client_of
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.etcdctl.output import size
from etcdpy.client import EtcdError
from etcdpy.client.http import Request
from etcdpy.client.v3 import Item
from etcdpy.recovery.revert import space
from etcdpy.recovery.revert.plan import Change

NEGLIGIBLE_BYTES: Final = 1 << 20
"""A v2 run may hold this much data even if the quota is unknown."""
MAX_GROWTH_BYTES: Final = 1 << 30
"""Half of the default quota. Without this limit, a disabled quota would let a run fill the memory or the disk."""
RESERVED_WRITES: Final = 16
"""etcd copies its newest pages at each commit, and the freed copies count against the quota until they are reused."""


class Allowance:
    def __init__(self, cluster: Target, workload: Workload, prefix: str) -> None:
        self.writes = math.inf
        """The number of writes that the whole run may send. It never grows, because etcd reports its size late."""
        self._cluster = cluster._replace(learns=False, timeout=cluster.timeout / 2)  # a usage takes two requests
        self._workload = workload
        self._key = f"{prefix}/{workload.clients}"
        self._urls: Sequence[str] = ()
        per_key = space.NODE_BYTES + space.DEADLINE_BYTES + 4 * len(self._key) + workload.value_size
        self._v2_bytes = (workload.clients + 1) * per_key

    async def check(self, urls: Sequence[str]) -> None:
        """Sets the initial allowance from these members. Raises ClickException if the run must not start."""
        self._urls = urls
        usages = await self._read_usages()
        if not usages and (self._workload.api == "v3" or self._v2_bytes > NEGLIGIBLE_BYTES):
            raise click.ClickException(
                "nothing was written, because no member reports a quota: log in as a user who may read the v3"
                " status, or append the URL that serves /metrics to --endpoints"
            )
        for usage in usages:
            self.writes = min(self.writes, self._writes_within(usage))
            if self.writes <= 0:
                raise click.ClickException(
                    f"nothing was written, because the run would come too close to the quota: {size(usage.used)} of"
                    f" {size(usage.quota)} are in use. Free space, or lower --clients or --value-size"
                )

    async def update(self, sent: int) -> None:
        """Accounts for what other clients have written. v2 needs no update: overwriting a key takes no space."""
        if self._workload.api == "v3":
            for usage in await self._read_usages():
                self.writes = min(self.writes, sent + self._writes_within(usage))

    def _writes_within(self, usage: space.Usage) -> float:
        room = min((usage.quota - usage.used) // 2, usage.quota * space.COMFORTABLE_PERCENT // 100 - usage.used)
        room = min(room, MAX_GROWTH_BYTES)
        if self._workload.api == "v2":
            return math.inf if usage.is_etcd or self._v2_bytes <= room else 0  # etcd's quota ignores v2
        item = Item(self._key, bytes(self._workload.value_size), 0, 0, 0, 0)
        create, write, delete = (
            Change(self._key, None, item),
            Change(self._key, item, item),
            Change(self._key, item, None),
        )
        room -= self._workload.clients * _v3_bytes([create, delete])
        return room // _v3_bytes([write]) - RESERVED_WRITES

    async def _read_usages(self) -> list[space.Usage]:
        usages = await asyncio.gather(*(asyncio.to_thread(self._read_usage, url) for url in self._urls))
        return [usage for usage in usages if usage]

    def _read_usage(self, url: str) -> space.Usage | None:
        with client_of(self._cluster._replace(endpoints=(url,))) as member:
            if usage := space.read_usage(member):
                return usage
            with suppress(EtcdError):  # etcd reports a disabled quota as a negative number
                metrics = member.run(member.session.ask(Request("GET", "/metrics"))).text()
                if "\netcd_server_quota_backend_bytes -" in metrics:
                    return space.Usage(0, sys.maxsize, is_etcd=True)
        return None


def _v3_bytes(changes: list[Change[Item]]) -> int:
    """Returns the larger cost of the two servers, which look alike if /metrics is unreachable."""
    return max(space.added_on_etcd(changes), space.added_by_v3(changes, from_history=False))
