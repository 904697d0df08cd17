"""PING frames in both directions: how often a client may send them, and when the server sends one."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final

from etcdpy.server.process.record import REFUSALS

BANDWIDTH_PROBE: Final = bytes.fromhex("02041010090e0707")
"""Go's clients send this payload after nearly every response, to choose the size of their windows."""

MAX_STRIKES: Final = 2


class PingPolicy:
    """The rule of grpc-go: a PING that follows the last one within `min_seconds` is a strike, unless the server has
    sent a response in between. That also clears the strikes."""

    def __init__(self, min_seconds: float) -> None:
        self._min_seconds = min_seconds
        self._last = float("-inf")
        self._strikes = 0

    def allows(self, payload: bytes, now: float, has_responded: bool) -> bool:
        if has_responded:
            self._strikes = 0
        if payload == BANDWIDTH_PROBE:
            return True
        if not has_responded and now - self._last < self._min_seconds:
            self._strikes += 1
        self._last = now
        return self._strikes <= MAX_STRIKES


class Keepalive:
    """Calls `ping` when the client was silent for `interval` seconds, and `close` if it stays so for `timeout`. As in
    etcd, it is off if one of the two is 0."""

    def __init__(self, interval: float, timeout: float, ping: Callable[[], None], close: Callable[[], None]) -> None:
        self.heard_at = time.monotonic()  # the connection sets this whenever it receives data
        self._pinged_at = 0.0
        self._interval = interval
        self._timeout = timeout
        self._timer: asyncio.TimerHandle | None = None
        if interval > 0 and timeout > 0:
            self._tick(ping, close)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _tick(self, ping: Callable[[], None], close: Callable[[], None]) -> None:
        now = time.monotonic()
        if self._pinged_at <= self.heard_at <= now - self._interval:
            self._pinged_at = now
            ping()
        if self._pinged_at <= self.heard_at:
            wait = self.heard_at + self._interval - now
        elif now < self._pinged_at + self._timeout:
            wait = min(self._interval, self._pinged_at + self._timeout - now)
        else:
            REFUSALS["silent"] += 1
            close()
            return
        self._timer = asyncio.get_running_loop().call_later(wait, self._tick, ping, close)
