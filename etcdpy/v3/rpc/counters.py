"""Counts the calls of both transports. `metrics.py` converts these numbers for Prometheus."""

from __future__ import annotations

import logging
from typing import Final

from etcdpy.histogram import REQUEST_BUCKETS, Histogram
from etcdpy.process.limited_warnings import SlowWarning
from etcdpy.v3.rpc.methods import METHODS, Method

log = logging.getLogger(__name__)

OK: Final = 0
CANCELED: Final = 1
CODES: Final = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
]
"""The names of gRPC's status codes, as Go writes them."""

SLOW_SECONDS: Final = 0.3
"""etcd warns about a request after this time, too."""


class MethodCounters:
    """`handled` has the number of finished calls for each status code. `received` and `sent` count the messages of a
    stream."""

    def __init__(self) -> None:
        self.started = 0
        self.handled = [0] * len(CODES)
        self.received = 0
        self.sent = 0
        self.durations = Histogram(REQUEST_BUCKETS)

    def finished(self, code: int, seconds: float) -> None:
        self.handled[code] += 1
        self.durations.observe(seconds)


class Counters:
    """`reads` and `writes` have the latencies of the successful requests for keys."""

    def __init__(self) -> None:
        self.methods: dict[Method, MethodCounters] = {method: MethodCounters() for method in METHODS}
        self.reads = Histogram(REQUEST_BUCKETS)
        self.writes = Histogram(REQUEST_BUCKETS)
        self.slow = SlowWarning(log, "v3 request took too long", SLOW_SECONDS)
