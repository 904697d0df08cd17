"""Logs the leases that expire, so that an operator can tell why their keys are gone.

    lease expired lease=694d7c3a1f2e0b04 ttl=10s since_renewal=10.104s keys=2 first_key=/services/web/a

Thousands of leases expire together when their clients lose the network. So only the first few get a line, and the
others are counted. A line that is left out costs no work for its keys.
"""

from __future__ import annotations

import logging
from typing import Any, Final

from cluster.process.log_limit import LogLimit
from etcdpy.base.moved import logger_name
from etcdpy.server.process.limited_warnings import REPEAT_SECONDS
from etcdpy.server.v3.store.leases import GRANTED, LOADED, Lease

log = logging.getLogger(logger_name(__name__))

MAX_LINES: Final = 10
"""In `REPEAT_SECONDS`. The leases of one dead host expire together, and each should be named."""
SHOWN_KEY_BYTES: Final = 200

_NOTES: Final = {
    GRANTED: "never renewed: the time counts from the grant",
    LOADED: "the time is a minimum: the last renewal is older than the snapshot that this member has loaded",
}


class ExpiryLog:
    def __init__(self) -> None:
        self._limit = LogLimit(REPEAT_SECONDS, MAX_LINES)

    def add(self, lease: Lease, now_ns: int) -> None:
        """Call this while the lease still has its keys. `now_ns` is the cluster time of the expiry."""
        if self._limit.passes():
            log.info("lease expired", extra={"fields": _describe(lease, now_ns) | self._limit.take_skipped()})

    def tick(self) -> None:
        """The count of the lines that were left out must not wait for the next expiry, which may never come."""
        if self._limit.has_ended():
            self.flush()

    def flush(self) -> None:
        if fields := self._limit.take_skipped():
            log.info("more leases expired", extra={"fields": fields})


def _describe(lease: Lease, now_ns: int) -> dict[str, Any]:
    fields: dict[str, Any] = {
        "lease": f"{lease.id:016x}",
        "ttl": f"{lease.ttl}s",
        "since_renewal": f"{(now_ns - lease.renewed_ns) / 1e9:.3f}s",
        "keys": len(lease.keys),
    }
    if lease.keys:
        key = min(lease.keys)
        rest = "..." if len(key) > SHOWN_KEY_BYTES else ""
        fields["first_key"] = key[:SHOWN_KEY_BYTES].decode("utf-8", "backslashreplace") + rest
    if lease.renewed_by in _NOTES:
        fields["note"] = _NOTES[lease.renewed_by]
    return fields
