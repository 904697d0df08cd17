"""Counts the calls of both transports. `metrics.py` converts these numbers for Prometheus."""

from __future__ import annotations

import logging
from functools import partial
from time import perf_counter
from typing import Any, Final

from etcdpy.base.moved import logger_name
from etcdpy.base.protocol.methods import METHODS, Method
from etcdpy.base.protocol.status import DEADLINE_EXCEEDED, UNAVAILABLE
from etcdpy.server.histogram import REQUEST_BUCKETS, RPC_BUCKETS, Histogram
from etcdpy.server.process.limited_warnings import SlowWarning
from etcdpy.server.process.record import Record
from etcdpy.server.process.work import PATIENCE_SECONDS, Tally, Work
from etcdpy.server.v3.errors import LEARNER_REFUSES, NO_LEADER, ErrorKind, RequestError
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
    """`reads` and `writes` have the latencies of the successful requests for keys. `failed_writes` counts the
    writes whose clients got no result."""

    def __init__(self) -> None:
        self.methods: dict[Method, MethodCounters] = {method: MethodCounters() for method in METHODS}
        self.clients: dict[tuple[str, str], ClientCounter] = {}
        self.reads = Histogram(REQUEST_BUCKETS)
        self.writes = Histogram(REQUEST_BUCKETS)
        self.failed_writes = 0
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


class UnaryTally(Tally):
    """Counts a unary call when its work ends. `latencies` gets the time of a successful one."""

    def __init__(
        self, counters: Counters, method: Method, work: Work, writes: bool, latencies: Histogram | None
    ) -> None:
        self._all, self._own, self._method = counters, counters.methods[method], method
        self._share, self._writes, self._latencies = work.share, writes, latencies
        self._code = CANCELED  # until there is a result
        self._error: ErrorKind | None = None
        self._seconds = 0.0
        self._begun: float = perf_counter()
        self._own.started += 1
        work.tally = self

    def set_result(self, request: Any, result: Any) -> None:
        """Call it before the transport gets the result. The latency ends here, however slowly the client reads."""
        seconds: float = perf_counter() - self._begun
        self._code, self._seconds = OK, seconds
        if isinstance(result, RequestError):
            self._code, self._error = result.kind.code, result.kind
        elif seconds > PATIENCE_SECONDS and self._share.has_hung_up:
            self._code = CANCELED
        if seconds > SLOW_SECONDS and not self._method.waits:
            self._all.add_slow(seconds, self._method, request, result, self._share)

    def count(self, failure: int) -> None:
        code = failure or self._code
        self._own.finished(code, self._seconds or perf_counter() - self._begun)
        if code == OK:
            if self._latencies is not None:
                self._latencies.observe(self._seconds)
        elif self._writes and self._is_failed_proposal(code):
            self._all.failed_writes += 1

    def _is_failed_proposal(self, code: int) -> bool:
        """As in etcd, a refusal at the admission is none. Neither is a client that stops waiting for a lock."""
        if self._error in (NO_LEADER, LEARNER_REFUSES) or (self._method.waits and self._error is None):
            return False
        return code in (CANCELED, DEADLINE_EXCEEDED, UNAVAILABLE)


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
