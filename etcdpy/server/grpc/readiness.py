"""Keeps gRPC clients away from a server that is not ready, without closing its port.

A client's load balancer uses a connection only after the server's preface (its first SETTINGS). So a server that is not
ready delays the preface, and meanwhile clients use their other endpoints. The delay is bounded, because a client with
only this endpoint may want a status or a snapshot. If a call then needs more, `Call.turn_away` sends GOAWAY: the client
retries elsewhere and reconnects, and the delay starts again.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final

DELAY_SECONDS = 0.75
"""Longer than the 0.5 s after which etcd's Go client reopens a keep-alive stream, so that it picks another member.
Shorter than the 1 s of a Kubernetes probe, and than half of etcdctl's dial timeout."""
PROMPT_SECONDS: Final = 0.1
"""A call that was waiting for the connection follows the acknowledgement of the preface within this time."""


class Readiness:
    """The state of a whole server."""

    def __init__(self, is_ready: bool) -> None:
        self.is_ready = is_ready
        self._callbacks: dict[Callable[[], object], None] = {}

    def subscribe(self, callback: Callable[[], object]) -> None:
        self._callbacks[callback] = None

    def unsubscribe(self, callback: Callable[[], object]) -> None:
        self._callbacks.pop(callback, None)

    def set_ready(self) -> None:
        self.is_ready = True
        callbacks, self._callbacks = self._callbacks, {}
        for callback in callbacks:
            callback()


class DelayedPreface:
    """The preface of a connection that was opened before the server was ready. `flush` writes the pending output,
    and `disown` is for `Call.disown`."""

    def __init__(self, readiness: Readiness, flush: Callable[[], None], disown: Callable[[int], bool]) -> None:
        self.disown = disown
        self.readiness = readiness
        self.is_held = True
        self.was_awaited = True
        """False if the client left the new connection unused, or was turned away: it may have other endpoints."""
        self._flush: Callable[[], None] | None = flush
        self._has_request = False
        self._acknowledged_at = float("inf")
        self._timer = asyncio.get_running_loop().call_later(DELAY_SECONDS, self.release)
        readiness.subscribe(self.release)

    def release(self) -> None:
        flush, self._flush, self.is_held = self._flush, None, False
        if flush is not None:
            self._timer.cancel()
            self.readiness.unsubscribe(self.release)
            flush()

    def acknowledged(self) -> None:
        if not self.is_held:  # `HeaderRepair` inserts an earlier acknowledgement
            self._acknowledged_at = time.monotonic()

    def request_received(self) -> None:
        """Browsers, curl and proxies don't wait for the preface, so a delay would not keep them away."""
        if not self._has_request:
            self._has_request = True
            self.was_awaited = time.monotonic() < self._acknowledged_at + PROMPT_SECONDS
            self.release()

    def turned_away(self) -> None:
        self.was_awaited = False
