"""Logs why connections were refused."""

from __future__ import annotations

import time
from collections.abc import Callable

from cluster.process.log_limit import LogLimit
from cluster.process.logs import get_logger

REPEAT_SECONDS = 10.0

log = get_logger(__name__)


class RefusalLog:
    """In `REPEAT_SECONDS`, it logs each reason once for each address, and at most `most` lines. With an `endpoint`,
    `client` or `peer`, the lines also have the words that operators know from etcd."""

    def __init__(self, most: int, clock: Callable[[], float] = time.monotonic) -> None:
        self.endpoint = ""
        self._limit = LogLimit(REPEAT_SECONDS, most, clock)

    def add(self, remote: object, local: object, reason: str) -> None:
        """`remote` and `local` are the addresses of the connection's socket."""
        host = str(remote[0]) if isinstance(remote, tuple) else "unix socket"
        if not self._limit.passes((host, reason)):
            return
        fields = {"remote": host, "port": local[1] if isinstance(local, tuple) else local, "reason": reason}
        if self.endpoint:
            fields["event"] = f"rejected connection on {self.endpoint} endpoint"
        log.warning("TLS connection rejected", extra={"fields": fields | self._limit.take_skipped()})
