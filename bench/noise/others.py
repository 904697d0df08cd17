"""A quiet client of one member: it holds a lease and a lock, watches, writes and reads, and notes what goes wrong."""

from __future__ import annotations

import contextlib
import http.client
import queue
import threading
import time
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from ..address import HOST
from ..errors import BenchError
from . import calls
from .channel import CallFailed, Channel
from .messages import Message, as_json, field, put, span, values

QUIET: Final = b"quiet/"
TTL_SECONDS: Final = 3
SHARED_LOSS: Final = "the lease on the shared connection"
_PAUSE_SECONDS: Final = 0.04
_TIMEOUT_SECONDS: Final = 10.0
_WRITTEN: Final = QUIET + b"written/"


class Wait(NamedTuple):
    """One small request. The times are those of `time.monotonic`."""

    what: str
    begun: float
    ended: float


class Other:
    """Raises BenchError if it can't begin."""

    def __init__(self, name: str, port: int, token: str) -> None:
        self.name = name
        self.waits: list[Wait] = []
        self.failures: list[str] = []
        """Failed requests, and lost connections and streams."""
        self.losses: list[str] = []
        """Of its lease and its lock."""
        self.terms: set[int] = set()
        self.written: list[int] = []
        self.events: list[int] = []
        """Both are revisions. It watches the writes of all quiet clients."""
        self._key = _WRITTEN + name.encode()
        self._channel = Channel(port, _TIMEOUT_SECONDS, token)
        self._http = http.client.HTTPConnection(HOST, port, _TIMEOUT_SECONDS)
        self._stopped = threading.Event()
        self._closed = threading.Event()
        self._threads: list[threading.Thread] = []
        self._renewals: queue.SimpleQueue[Message | None] = queue.SimpleQueue()
        self._renewed = self._channel.stream(calls.RENEW.path, iter(self._renewals.get, None))
        self._lease = 0
        self._lock = b""

    def watch(self) -> None:
        """All quiet clients must watch before one starts."""
        self._read()
        responses = self._channel.stream(calls.WATCH.path, [{("create_request", 1): span(_WRITTEN)}])
        next(responses)
        threading.Thread(target=self._follow, args=[responses], daemon=True).start()

    def start(self) -> None:
        self._lease = field(self._channel.call(calls.GRANT.path, {("TTL", 1): TTL_SECONDS}), 2)
        self._repeat("renewal", self._renew, calls.RENEW_SECONDS)
        lock: Message = {("name", 1): QUIET + b"lock/" + self.name.encode(), ("lease", 2): self._lease}
        self._lock = field(self._channel.call(calls.LOCK.path, lock), 2)
        self._repeat("put", self._write, _PAUSE_SECONDS)
        self._repeat("linearizable range", self._read, _PAUSE_SECONDS)
        self._repeat("serializable range in the gateway", self._read_locally, _PAUSE_SECONDS)

    def _repeat(self, what: str, request: Callable[[], None], pause_seconds: float) -> None:
        def run() -> None:
            while not self._closed.is_set() and (what == "renewal" or not self._stopped.is_set()):
                begun = time.monotonic()
                try:
                    request()
                except (BenchError, OSError, http.client.HTTPException) as error:
                    self._fail(f"{what}: {error}")
                self.waits.append(Wait(f"{what} on {self.name}", begun, time.monotonic()))
                self._closed.wait(pause_seconds)

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        if what != "renewal":
            self._threads.append(thread)

    def stop(self) -> None:
        """Ends its requests. It goes on renewing and watching."""
        self._stopped.set()

    def join(self) -> None:
        for thread in self._threads:
            thread.join()

    def look_at_lock(self) -> None:
        try:
            if not field(self._channel.call(calls.RANGE.path, {("key", 1): self._lock}), 2):
                self.losses.append(f"the lock on {self.name}")
        except CallFailed as error:
            self._fail(str(error))

    def grant_shared_lease(self) -> None:
        try:
            self._channel.call(calls.GRANT.path, {("TTL", 1): TTL_SECONDS, ("ID", 2): calls.SHARED_LEASE})
        except CallFailed as error:
            self._fail(str(error))

    def look_at_shared_lease(self) -> None:
        try:
            if not field(self._channel.call(calls.TIME_TO_LIVE.path, {("ID", 1): calls.SHARED_LEASE}), 4):
                self.losses.append(SHARED_LOSS)
        except CallFailed as error:
            self._fail(str(error))

    def close(self) -> None:
        self._closed.set()
        self._renewals.put(None)
        self._channel.close()
        self.join()
        self._http.close()

    def _fail(self, what: str) -> None:
        if not self._closed.is_set():
            self.failures.append(f"{self.name}: {what}")

    def _renew(self) -> None:
        self._renewals.put({("ID", 1): self._lease})
        response = next(self._renewed, None)
        if response is None:
            self._renewals.put(None)
            self._renewals = queue.SimpleQueue()
            self._renewed = self._channel.stream(calls.RENEW.path, iter(self._renewals.get, None))
            raise BenchError("the stream has ended")
        if not field(response, 3) and (loss := f"the lease on {self.name}") not in self.losses:
            self.losses.append(loss)

    def _write(self) -> None:
        response = self._channel.call(calls.PUT.path, put(self._key, b"v"))
        self.written.append(field(response, 1, 3))
        self.terms.add(field(response, 1, 4))

    def _read(self) -> None:
        self.terms.add(field(self._channel.call(calls.RANGE.path, {("key", 1): self._key}), 1, 4))

    def _read_locally(self) -> None:
        body = as_json({("key", 1): self._key, ("serializable", 7): True})
        token = self._channel.token
        try:
            self._http.request("POST", "/v3/kv/range", body, {"Authorization": token} if token else {})
            response = self._http.getresponse()
            text = response.read()
        except (OSError, http.client.HTTPException):
            self._http.close()
            raise
        if response.status != 200 or response.will_close:
            raise BenchError(f"status {response.status}, closes: {response.will_close}, {text[:100]!r}")

    def _follow(self, responses: Iterator[bytes]) -> None:
        with contextlib.suppress(CallFailed):
            for response in responses:
                self.events += values(response, 11, 2, 3)
                if field(response, 4):
                    break
        self._fail("the watch has ended")
