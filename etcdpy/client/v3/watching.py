"""A watch that survives lost connections, changes of the leader and restarts of members, without gaps or repetitions.

The watch keeps the revision up to which it has all events. Each new stream begins *at* this revision, and its events
are dropped. One that began after it could be silently incomplete: etcd 3.4.23 loses a deletion that is exactly at the
compacted revision.

Only events move that revision, and the responses to progress requests. Other headers may be ahead of the events."""

from __future__ import annotations

import re
from abc import abstractmethod
from collections import deque
from contextlib import suppress
from typing import Final, TypeAlias

from etcdpy.base.protocol import methods
from etcdpy.base.protocol.kinds import Fields
from etcdpy.client.errors import EtcdError, HistoryCleared, PermissionDenied, Unavailable
from etcdpy.client.flow import Flow, Messages, Receive, Sleep, now, seconds_of
from etcdpy.client.http import ConnectionFailed, ConnectionLost
from etcdpy.client.v3.codec import Damaged, encode
from etcdpy.client.v3.keys import Scan, read
from etcdpy.client.v3.sample import Sample
from etcdpy.client.v3.session import Request, Session, cluster_of
from etcdpy.client.v3.statuses import refusal_of
from etcdpy.client.v3.values import (
    Event,
    Items,
    Resync,
    key_range,
    read_event,
    revision_of,
    validate_number,
)

Batch: TypeAlias = list[Event] | Resync
"""The events are those of whole revisions."""

PROGRESS_SECONDS: Final = 10.0
"""A quiet watch asks this often for the store's revision, so that a compaction doesn't overtake it."""
RETRY_SECONDS: Final = 0.1
SHORTEST_REQUEST_SECONDS: Final = 1.0
"""A request gets this time even if the watch's timeout is shorter. It doubles after each failure in a row."""
RESYNC_PAGE: Final = 10_000

_PROGRESS_REQUEST: Final = encode(methods.WATCH.request, {"progress_request": {}})


class Following:
    """Follows a range of keys. `error` is None, or says why it has no stream."""

    def __init__(self, session: Session, keys: Fields, after: int | None, previous: bool = False) -> None:
        self._session = session
        self._keys = keys
        self._previous = previous
        self._after = -1 if after is None else after
        self._cluster_id = 0
        self._shortest_request = SHORTEST_REQUEST_SECONDS
        self._asks_at = 0.0
        self._trusts_progress: bool | None = None
        self.earliest = 1
        """No stream begins before this revision. It is for `etcdpyctl v3 watch --rev`, which ends at a Resync."""
        self.stream: Messages | None = None
        self.error: EtcdError | None = None

    def close(self) -> None:
        """Ends the stream. `_step` would open another one."""
        stream, self.stream = self.stream, None
        if stream is not None:
            stream.close()

    def _step(self, deadline: float) -> Flow[Batch]:
        """One wait, or one attempt to get a stream. The result may be empty. Raises only refusals."""
        stream = self.stream
        timeout = min(max(deadline - now(), self._shortest_request), self._session.timeout)
        try:
            batch = yield from (self._resume(timeout) if stream is None else self._receive(stream, deadline, timeout))
        except ConnectionFailed as failure:
            assert stream is not None
            if self.stream is stream:  # otherwise, the caller has closed it
                self._session.manager.lost(stream.endpoint, failure)
            self.error = Unavailable("the watch was interrupted", reasons={stream.endpoint.url: str(failure)})
        except (Unavailable, HistoryCleared) as error:  # the second, if a compaction overtakes the pages of a resync
            self.error = error
            self._shortest_request = min(2 * self._shortest_request, self._session.timeout)
        except EtcdError as refusal:
            self.error = refusal
            self.close()
            raise
        else:
            self._shortest_request = SHORTEST_REQUEST_SECONDS
            return batch
        self.close()
        yield from self._session.manager.back_off(RETRY_SECONDS, deadline)
        return []

    def _open(self, start: int, timeout: float | None) -> Flow[Fields]:
        fields = {**self._keys, "start_revision": start, "prev_kv": self._previous}
        request = Request(methods.WATCH, {"create_request": fields}, waits=not start)  # `_step` waits, with an `error`
        response = yield from self._session.open(request, timeout)
        self.stream, self._trusts_progress, self._asks_at = response.stream, None, now() + PROGRESS_SECONDS
        return response.fields

    def _resume(self, timeout: float) -> Flow[Batch]:
        first = yield from self._open(max(self._after, self.earliest), timeout)
        try:
            is_other_store = self._cluster_id not in (0, cluster_of(first))
            if not is_other_store and revision_of(first) < self._after:  # the member is behind, or the data was lost
                is_other_store = (yield from self._present_revision(timeout)) < self._after
            has_gap = is_other_store or "compact_revision" in first or (yield from self._has_other_past(timeout))
            batch: Batch = (yield from self._resync()) if has_gap else []
        except BaseException:
            self.close()
            raise
        self._cluster_id, self.error = cluster_of(first), None
        return batch

    @abstractmethod
    def _has_other_past(self, timeout: float) -> Flow[bool]:
        """Whether the store's keys at the last revision are not those that were seen."""

    def _present_revision(self, timeout: float | None) -> Flow[int]:
        fields = {"key": self._keys["key"], "count_only": True}
        return revision_of((yield from read(self._session, fields, timeout=timeout)))

    def _resync(self) -> Flow[Resync]:
        self.close()
        items = yield from self._read_all(0)
        self._after = items.revision
        return Resync(items, items.revision)

    def _read_all(self, revision: int) -> Flow[Items]:
        scan, items = Scan(self._session, self._keys, RESYNC_PAGE), Items()
        scan.revision = revision
        while scan.has_more:
            items += yield from scan.next_page()
        items.revision = scan.revision
        return items

    def _receive(self, stream: Messages, deadline: float, timeout: float) -> Flow[Batch]:
        yield from self._session.learn_members(min(timeout, 1.0))  # the client may make no other request
        message = yield Receive(stream, max(min(deadline, self._asks_at) - now(), 0.0))
        if message is None:
            if now() >= self._asks_at:
                yield from self._ask_for_progress(stream, timeout)
            return []
        response = _read_response(self._session, message)
        if "compact_revision" in response:
            return (yield from self._resync())
        if "canceled" in response:  # if it is a refusal, the next stream gets it, too
            raise ConnectionLost(response.get("cancel_reason", "the member has cancelled the watch"), sent=True)
        if "events" not in response and self._trusts_progress:
            self._after = max(self._after, revision_of(response))
        events = [event for event in map(read_event, response.get("events", ())) if event.revision > self._after]
        if events:
            self._asks_at = now() + PROGRESS_SECONDS
        return events

    def _ask_for_progress(self, stream: Messages, timeout: float) -> Flow[None]:
        self._asks_at = now() + PROGRESS_SECONDS
        if self._trusts_progress is None:
            with suppress(ConnectionFailed):
                request = Request(methods.STATUS, {}, needs_leader=False)
                response = yield from self._session.ask_member(stream.endpoint, request, min(timeout, 1.0))
                if not response.status.code:
                    self._trusts_progress = has_ordered_progress(response.fields.get("version", ""))
                elif isinstance(refusal_of(response.status), PermissionDenied):  # old servers show it to everybody
                    self._trusts_progress = True
        if self._trusts_progress:
            stream.send(_PROGRESS_REQUEST)


def has_ordered_progress(version: str) -> bool:
    """In older versions of etcd, the response to a progress request can overtake events."""
    numbers = tuple(map(int, re.findall(r"\d+", version)[:3]))
    return numbers >= (3, 5, 13) or (3, 4, 31) <= numbers < (3, 5)


def _read_response(session: Session, message: bytes) -> Fields:
    if not message:
        raise ConnectionLost("the member has ended the watch", sent=True)
    try:
        return session.decode(methods.WATCH, message)
    except Damaged as error:
        raise ConnectionLost(str(error), sent=True) from None


class Watching(Following):
    """One watch. `next` is a flow that returns the next change."""

    def __init__(
        self, session: Session, keys: Fields, after: int | None, previous: bool = False, timeout: float | None = None
    ) -> None:
        """`keys` has `key`, and perhaps `range_end`."""
        validate_number("after", after)
        super().__init__(session, keys, after, previous)
        self._key = keys["key"].decode("utf-8", "backslashreplace")
        self._timeout = seconds_of("timeout", timeout)
        self._pending: deque[Event] = deque()
        self._sample = Sample(session, keys)

    def _has_other_past(self, timeout: float) -> Flow[bool]:
        return self._sample.differs(self._after, timeout)

    def begin(self) -> Flow[None]:
        """Finds the first revision, unless the caller gave it. The stream's member may be behind the others."""
        if self._after < 0:
            present = yield from self._present_revision(None)
            first = yield from self._open(0, None)
            self._after, self._cluster_id = max(present, revision_of(first)), cluster_of(first)
            with suppress(EtcdError):  # the watch has begun, and its next stream takes the sample
                yield from self._sample.differs(self._after, None)

    def next(self) -> Flow[Event | Resync]:
        """Raises only refusals, such as PermissionDenied. After TimeoutError, it can be called again."""
        if self._pending:
            return self._pending.popleft()
        yield from self.begin()
        deadline = now() + self._timeout
        while True:
            had_stream = self.stream is not None
            batch = yield from self._step(deadline)
            if isinstance(batch, Resync):
                self._sample.replace(batch.items)
                return batch
            if batch:
                self._sample.apply(batch)
                self._pending, self._after = deque(batch), batch[-1].revision
                return self._pending.popleft()
            if now() >= deadline and (had_stream or self.stream is None):
                raise TimeoutError(f"no change of {self._key} arrived within {self._timeout} s")


def await_change(session: Session, key: str, after: int, until: float, timeout: float) -> Flow[None]:
    """Waits for a change of the key, at most until that time. It may end earlier, so the caller must read again."""
    fields = {"create_request": {**key_range(key, prefix=False), "start_revision": after + 1}}
    stream: Messages | None = None
    try:
        stream = (yield from session.open(Request(methods.WATCH, fields), timeout)).stream
        assert stream is not None
        yield Receive(stream, max(until - now(), 0.0))
    except (Unavailable, ConnectionFailed) as failure:
        if stream is not None and isinstance(failure, ConnectionFailed):
            session.manager.lost(stream.endpoint, failure)
        yield Sleep(RETRY_SECONDS)
    finally:
        if stream is not None:
            stream.close()
