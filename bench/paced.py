"""Sends writes at a constant rate, without waiting for responses (an open loop).

So the longest response time shows the full length of a pause of the server. A closed loop would only send fewer
requests. The generator also measures its own delays, because they add to the response times.
"""

from __future__ import annotations

import asyncio
import gc
from collections import deque
from collections.abc import Callable
from time import perf_counter
from typing import NamedTuple

import uvloop

from .address import Address
from .connection import Connection, close, connect
from .errors import BenchError
from .requests import Request, put
from .scale import KEYS

CONNECTIONS = 64
_TICK_SECONDS = 0.001
_DRAIN_SECONDS = 30.0


class Paced(NamedTuple):
    """Times in milliseconds. `terms` has the Raft terms in the responses. More than one means that there was an
    election."""

    answers: int
    seconds: float
    p50_ms: float
    p99_ms: float
    longest_ms: float
    latest_send_ms: float
    terms: frozenset[int]


def run(
    address: Address,
    rate: int,
    enough: Callable[[float], bool],
    request: Request = put,
    *,
    stride: int = 1,
    keys: int = KEYS,
) -> Paced:
    """Send `rate` requests per second until `enough(seconds so far)`. The key numbers are `stride` apart.

    `enough` is called every millisecond, so it must be fast.
    """
    payloads = [request(address.authority, number * stride) for number in range(keys)]
    return uvloop.run(_run(address, rate, enough, payloads))


async def _run(address: Address, rate: int, enough: Callable[[float], bool], payloads: list[bytes]) -> Paced:
    outcome = asyncio.get_running_loop().create_future()
    record = _Record()
    connections = await connect(address, CONNECTIONS, lambda: _PacedConnection(outcome, record))
    gc.collect()
    gc.freeze()  # this process must not pause while it measures pauses of the server
    try:
        seconds = await _send(connections, rate, enough, payloads, outcome)
        await _drain(connections, outcome)
    finally:
        gc.unfreeze()
        close(connections)
    return record.summary(seconds)


async def _send(
    connections: list[_PacedConnection],
    rate: int,
    enough: Callable[[float], bool],
    payloads: list[bytes],
    outcome: asyncio.Future[None],
) -> float:
    started = perf_counter()
    sent, seconds = 0, 0.0
    while not outcome.done() and not enough(seconds):
        seconds = perf_counter() - started
        for number in range(sent, int(seconds * rate)):
            due = started + number / rate
            connections[number % len(connections)].send(payloads[number % len(payloads)], due)
            sent = number + 1
        await asyncio.sleep(_TICK_SECONDS)
    return seconds


async def _drain(connections: list[_PacedConnection], outcome: asyncio.Future[None]) -> None:
    """Wait for the remaining responses, or for the first failure."""
    deadline = perf_counter() + _DRAIN_SECONDS
    while not outcome.done() and any(connection.sent for connection in connections):
        if perf_counter() > deadline:
            raise BenchError(f"paced writes unanswered for {_DRAIN_SECONDS:.0f} s")
        await asyncio.sleep(_TICK_SECONDS)
    if outcome.done():
        await outcome


class _Record:
    """Collects the data of all responses, in seconds."""

    __slots__ = ("latest_send", "taken", "terms")

    def __init__(self) -> None:
        self.taken: list[float] = []
        self.terms: set[int] = set()
        self.latest_send = 0.0

    def summary(self, seconds: float) -> Paced:
        taken = sorted(self.taken)
        if not taken:
            raise BenchError("no paced write was answered")
        p50, p99 = (taken[int(len(taken) * part)] * 1e3 for part in (0.50, 0.99))
        late_ms = self.latest_send * 1e3
        return Paced(len(taken), seconds, p50, p99, taken[-1] * 1e3, late_ms, frozenset(self.terms))


class _PacedConnection(Connection):
    """Keeps the time of each request. The responses have the same order."""

    def __init__(self, outcome: asyncio.Future[None], record: _Record) -> None:
        super().__init__(outcome)
        self.record = record
        self.sent: deque[float] = deque()

    def send(self, request: bytes, due: float) -> None:
        now = perf_counter()
        self.record.latest_send = max(self.record.latest_send, now - due)
        self.sent.append(now)
        self.transport.write(request)

    def on_header(self, name: bytes, value: bytes) -> None:
        if name.lower() == b"x-raft-term":
            self.record.terms.add(int(value))

    def on_message_complete(self) -> None:
        super().on_message_complete()
        self.record.taken.append(perf_counter() - self.sent.popleft())
