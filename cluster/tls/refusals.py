"""Tells both sides why a connection was refused: the log gets the reason, and the client gets its TLS alert."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import time
from collections.abc import AsyncIterator, Callable
from contextvars import ContextVar

from cluster.logs import get_logger

REPEAT_SECONDS = 10.0

log = get_logger(__name__)

_listeners: ContextVar[list[Callable[[ssl.SSLError], None]]] = ContextVar("listeners")
"""Who waits for the handshake of this context. A connection keeps a copy of the context for all its life, so the entry
is a list, which can be emptied."""


@contextlib.asynccontextmanager
async def ending_at_failure(report: Callable[[ssl.SSLError], None]) -> AsyncIterator[None]:
    """Accept one connection in the block. If its handshake fails, `report` gets the reason, and the block ends with
    TimeoutError after the event loop has sent the alert."""
    async with asyncio.timeout(None) as timeout:
        listeners = [report, lambda _: timeout.reschedule(0)]
        _listeners.set(listeners)
        try:
            yield
        finally:
            listeners.clear()


class AlertingConnection(ssl.SSLObject):
    """An event loop closes a connection at once if its handshake fails, without sending the alert that OpenSSL has
    prepared. The client would see only a reset. So this class reports to `ending_at_failure`, and tells the loop
    that the handshake goes on. OpenSSL never completes a handshake that has failed."""

    _has_failed = False

    def do_handshake(self) -> None:
        try:
            super().do_handshake()
        except ssl.SSLWantReadError:
            raise
        except ssl.SSLError as error:
            listeners = _listeners.get(None)
            if not listeners or self._has_failed:
                raise
            self._has_failed = True
            for listener in listeners:
                listener(error)
            raise ssl.SSLWantReadError from None


class RefusalLog:
    """In `REPEAT_SECONDS`, it logs each reason once for each address, and at most `most` lines. With an `endpoint`,
    `client` or `peer`, the lines also have the words that operators know from etcd."""

    def __init__(self, most: int, clock: Callable[[], float] = time.monotonic) -> None:
        self.endpoint = ""
        self._most = most
        self._clock = clock
        self._since = clock()
        self._logged: set[tuple[str, str]] = set()
        self._skipped = 0

    def add(self, remote: object, local: object, reason: str) -> None:
        """`remote` and `local` are the addresses of the connection's socket."""
        if (now := self._clock()) - self._since >= REPEAT_SECONDS:
            self._since, self._logged = now, set()
        host = str(remote[0]) if isinstance(remote, tuple) else "unix socket"
        if (host, reason) in self._logged or len(self._logged) >= self._most:
            self._skipped += 1
            return
        self._logged.add((host, reason))
        fields = {"remote": host, "port": local[1] if isinstance(local, tuple) else local, "reason": reason}
        if self.endpoint:
            fields["event"] = f"rejected connection on {self.endpoint} endpoint"
        if self._skipped:
            fields["more_since_last_line"], self._skipped = self._skipped, 0
        log.warning("TLS connection rejected", extra={"fields": fields})
