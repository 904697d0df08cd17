"""Logs why connections were refused."""

from __future__ import annotations

import time
from collections.abc import Callable

from cluster.process.logs import get_logger

REPEAT_SECONDS = 10.0

log = get_logger(__name__)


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
