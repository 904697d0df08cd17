"""The metric and the warning for requests that a member refuses because it has not caught up since its startup."""

from __future__ import annotations

import logging
from typing import Final

from cluster.process.log_limit import LogLimit
from etcdpy.server.process.limited_warnings import REPEAT_SECONDS
from etcdpy.server.process.record import REFUSALS, Record

log = logging.getLogger(__name__)

_WARNINGS: Final = LogLimit(REPEAT_SECONDS)


def report_startup_refusal(client: Record, reason: str, grace_seconds: float) -> None:
    """Refusals are normal while `grace_seconds` remain, so only later ones are logged."""
    REFUSALS["startup"] += 1
    if not grace_seconds and _WARNINGS.passes():
        fields = {"reason": reason, **client.log_fields()}
        log.warning("requests are refused until this member has caught up", extra={"fields": fields})
