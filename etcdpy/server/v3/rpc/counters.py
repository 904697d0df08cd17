"""Counts the calls of both transports. `metrics.py` converts these numbers for Prometheus."""

from __future__ import annotations

import logging
from functools import partial
from typing import Any, Final

from etcdpy.base.moved import logger_name
from etcdpy.base.protocol.methods import METHODS, Method
from etcdpy.server.histogram import REQUEST_BUCKETS, RPC_BUCKETS, Histogram
from etcdpy.server.process.limited_warnings import SlowWarning
from etcdpy.server.process.record import Record
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.store.ranges import RangeResult

log = logging.getLogger(logger_name(__name__))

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
SHOWN_KEY_BYTES: Final = 200
API_VERSIONS: Final = frozenset(f"3.{minor}" for minor in range(20))
"""Clients can add no other label values."""


class MethodCounters:
    """`handled` has the number of finished calls for each status code. `received` and `sent` count the messages of a
    stream."""

    def __init__(self) -> None:
        self.started = 0
        self.handled = [0] * len(CODES)
        self.received = 0
        self.sent = 0
        self.durations = Histogram(RPC_BUCKETS)
        self.failures = Histogram(RPC_BUCKETS)  # a part of `durations`

    def finished(self, code: int, seconds: float) -> None:
        self.handled[code] += 1
        self.durations.observe(seconds)
        if code != OK:
            self.failures.observe(seconds)


class ClientCounter:
    def __init__(self) -> None:
        self.calls = 0


class Counters:
    """`reads` and `writes` have the latencies of the successful requests for keys."""

    def __init__(self) -> None:
        self.methods: dict[Method, MethodCounters] = {method: MethodCounters() for method in METHODS}
        self.clients: dict[tuple[str, str], ClientCounter] = {}
        self.reads = Histogram(REQUEST_BUCKETS)
        self.writes = Histogram(REQUEST_BUCKETS)
        self.slow = SlowWarning(log, "v3 request took too long", SLOW_SECONDS)

    def of_client(self, api_version: str, method: Method) -> ClientCounter:
        labels = (
            api_version if api_version in API_VERSIONS else "unknown",
            "stream" if method.streams_responses else "unary",
        )
        return self.clients.setdefault(labels, ClientCounter())

    def add_slow(self, seconds: float, method: Method, request: Any, response: Any, client: Record) -> None:
        """`request` and `response` are fields, or a command for keys and the store's result."""
        self.slow.add(seconds, partial(_describe, request, response, client), method=method.path)


def _describe(request: Any, response: Any, client: Record) -> dict[str, Any]:
    """Sizes are the bytes of keys and values. Only the key is shown, because the rest may be secret."""
    fields: dict[str, Any] = {"request_size": _size(request)}
    if key := getattr(request, "key", b""):
        fields["key"] = key[:SHOWN_KEY_BYTES].decode("utf-8", "backslashreplace")
    if isinstance(response, RangeResult):
        fields["response_count"] = len(response.records)
    elif isinstance(response, RequestError):
        fields["error"] = response.kind.message
    return fields | client.log_fields()


def _size(value: Any) -> int:
    if isinstance(value, (bytes, str)):
        return len(value)
    if isinstance(value, dict):
        return sum([_size(one) for name, one in value.items() if name != "password"])
    return sum([_size(one) for one in value]) if isinstance(value, (list, tuple)) else 0
