"""This member's clients over the last minute. A client is a host, a user and a user agent.

Nothing here runs for a request. The connections' records are sampled every few seconds, and when a connection closes.
What they have counted meanwhile is added to the newest period of a sliding window.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Generator
from operator import add, sub
from typing import Any, Final, TypeAlias

from etcdpy.server.process.record import Record
from etcdpy.server.process.scheduler import Share
from etcdpy.server.process.work import Work

PERIOD_SECONDS: Final = 5.0
PERIODS: Final = 12
MAX_CLIENTS: Final = 500
"""For each period, and for a report."""
OTHERS: Final = "*"
FIELDS: Final = ("cpu_seconds", "requests", "bytes_in", "bytes_out", "throttled", "connections", "watches")

Client: TypeAlias = tuple[str, str, str]
Counts: TypeAlias = tuple[float, ...]
Usage: TypeAlias = tuple[Counts, dict[str, float]]
"""The `FIELDS`, and the CPU time by method."""


class _Sums:
    """With too many clients, the cheapest are summed up by host, and the cheapest hosts in one row."""

    def __init__(self) -> None:
        self.clients: dict[Client, Usage] = {}

    def add(self, client: Client, counts: Counts, methods: dict[str, float]) -> None:
        self._merge(client, counts, methods)
        if len(self.clients) > MAX_CLIENTS:
            for cheap in self._by_cost()[MAX_CLIENTS // 2 :]:
                self._merge((cheap[0], OTHERS, OTHERS), *self.clients.pop(cheap))
            for cheap in self._by_cost()[MAX_CLIENTS * 3 // 4 :]:
                self._merge((OTHERS, OTHERS, OTHERS), *self.clients.pop(cheap))

    def _merge(self, client: Client, counts: Counts, methods: dict[str, float]) -> None:
        known = self.clients.get(client)
        if known is None:
            self.clients[client] = counts, methods.copy()
            return
        before, totals = known
        for method, seconds in methods.items():
            totals[method] = totals.get(method, 0.0) + seconds
        self.clients[client] = tuple(map(add, before, counts)), totals

    def _by_cost(self) -> list[Client]:
        return sorted(self.clients, key=lambda client: self.clients[client][0], reverse=True)


class RecentClients:
    """Create it in the running event loop."""

    def __init__(self) -> None:
        self.work = Work(Share())
        self._records = self.work.share.records
        self._connections = self._records.open
        self._sampled: dict[Record, Usage] = {}
        self._periods: deque[_Sums] = deque(maxlen=PERIODS)
        self._records.on_closed.append(self._closed)
        self._begin_period()

    def close(self) -> None:
        if not self.work.has_ended:
            self._records.on_closed.remove(self._closed)
            self._timer.cancel()
            self.work.end()

    def _begin_period(self, _: object = None) -> None:
        if not self.work.has_ended:
            self._periods.append(_Sums())
            self._timer = asyncio.get_running_loop().call_later(PERIOD_SECONDS, self._end_period)

    def _end_period(self) -> None:
        self.work.start(self._sample_all(), self._begin_period)

    def _closed(self, record: Record) -> None:
        """A connection counts in the period in which it closes, or as an open one. So it counts once."""
        self._add(record, _counts(record, closed=1), self._sampled.pop(record, None))

    def rows(self) -> Generator[None, None, list[dict[str, Any]]]:
        """In any order."""
        yield from self._sample_all()
        sums, connections = _Sums(), list(self._connections)
        for clients in [period.clients.copy() for period in self._periods]:
            for client, usage in clients.items():
                sums.add(client, *usage)
                yield None
        for record in connections:
            sums.add(_client(record), (0.0, 0, 0, 0, 0, 1, record.watches), {})
            yield None
        return [_row(client, *usage) for client, usage in sums.clients.items()]

    def _sample_all(self) -> Generator[None, None, None]:
        for record in list(self._connections):
            counts, before = _counts(record, closed=0), self._sampled.get(record)
            if (before is None or before[0] != counts) and record in self._connections:
                self._add(record, counts, before)
                self._sampled[record] = counts, record.methods.copy()
            yield None

    def _add(self, record: Record, counts: Counts, before: Usage | None) -> None:
        methods = record.methods
        if before is not None:
            counts, earlier = tuple(map(sub, counts, before[0])), before[1]
            methods = {
                name: time - earlier.get(name, 0.0) for name, time in methods.items() if time != earlier.get(name)
            }
        if "" in methods:  # the time before the first request had a name may be all that it has
            methods = {record.method: methods[""]} | methods
        self._periods[-1].add(_client(record), counts, methods)


def _client(record: Record) -> Client:
    return record.address, record.user, record.agent


def _counts(record: Record, closed: int) -> Counts:
    return record.cpu_seconds, record.requests, record.bytes_in, record.bytes_out, record.throttled, closed, 0


def _row(client: Client, counts: Counts, methods: dict[str, float]) -> dict[str, Any]:
    names = [name.encode(errors="surrogateescape").decode(errors="backslashreplace") for name in client]
    row = dict(zip(("host", "user", "agent", *FIELDS), (*names, round(counts[0], 6), *counts[1:]), strict=True))
    return row | {"method": max(filter(None, methods), key=methods.__getitem__, default="")}
