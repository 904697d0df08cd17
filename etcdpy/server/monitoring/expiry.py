"""Logs a warning about each certificate that expires soon, and repeats it every day until the file is replaced."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from datetime import UTC, datetime

from etcdpy.base.moved import logger_name

WARN_SECONDS = 30 * 86_400
REPEAT_SECONDS = 86_400
CHECK_SECONDS = 60.0

log = logging.getLogger(logger_name(__name__))


class CertificateExpiry:
    """`expiries` returns the expiry of each file, `wall` the current time. Both are in seconds since the Unix epoch."""

    def __init__(self, expiries: Callable[[], Mapping[str, float]], wall: Callable[[], float]) -> None:
        self._expiries = expiries
        self._wall = wall
        self._warned: dict[tuple[str, float], float] = {}

    async def watch(self) -> None:
        while True:
            self.check()
            await asyncio.sleep(CHECK_SECONDS)

    def check(self) -> None:
        now, certificates = self._wall(), self._expiries().items()
        self._warned = {certificate: at for certificate, at in self._warned.items() if certificate in certificates}
        for path, expiry in certificates:
            due = self._warned.get((path, expiry), now - REPEAT_SECONDS) + REPEAT_SECONDS
            if expiry - now >= WARN_SECONDS or now < due:
                continue
            self._warned[path, expiry] = now
            fields = {"file": path, "expires": datetime.fromtimestamp(expiry, UTC).isoformat()}
            if expiry <= now:
                log.error("certificate has expired", extra={"fields": fields})
            else:
                days = int((expiry - now) // 86_400)
                log.warning("certificate expires soon", extra={"fields": {**fields, "days_left": days}})
