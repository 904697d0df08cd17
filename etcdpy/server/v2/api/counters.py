"""Counts the requests to `/v2/keys`. `metrics` converts these numbers for Prometheus."""

from __future__ import annotations

import logging
from collections import Counter
from typing import Final

from etcdpy.base.moved import logger_name
from etcdpy.server.histogram import REQUEST_BUCKETS, Histogram
from etcdpy.server.process.limited_warnings import SlowWarning

log = logging.getLogger(logger_name(__name__))

METHODS: Final = ("GET", "QGET", "HEAD", "PUT", "POST", "DELETE")
SLOW_SECONDS: Final = 0.1
"""Like etcd's limit for applying a request."""


class RequestCounters:
    """The keys are HTTP methods, and `QGET` for linearizable reads. Watches count only in `watches`. `slow` has the
    requests that took longer than `SLOW_SECONDS`, whether they succeeded or not."""

    def __init__(self) -> None:
        self.received: Counter[str] = Counter(dict.fromkeys(METHODS, 0))
        self.failed: Counter[tuple[str, int]] = Counter()
        self.durations = {method: Histogram(REQUEST_BUCKETS) for method in METHODS}
        self.slow = SlowWarning(log, "request took too long", SLOW_SECONDS)
        self.watches = 0
