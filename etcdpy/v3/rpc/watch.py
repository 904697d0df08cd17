"""The service Watch (etcd 3.5, v3rpc/watch.go): many watches on one stream.

The history of the store is the queue of each watch. So a client that reads slowly costs no memory, and gets all events
when it reads again. Its watch ends only if compaction has removed events that it still needs.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Final

from etcdpy.http.stream import Client
from etcdpy.http.wire import Framing, chunk
from etcdpy.v3.commands import PermissionKind
from etcdpy.v3.errors import (
    COMPACTED,
    DENIED,
    INVALID_ARGUMENT,
    PERMISSION_DENIED,
    TOO_MANY_REQUESTS,
    UNAUTHENTICATED,
    RequestError,
)
from etcdpy.v3.gateway.json_codec import Fields
from etcdpy.v3.gateway.messages import WATCH_ANSWER
from etcdpy.v3.gateway.responses import STREAM_HEADERS, result_line
from etcdpy.v3.service import Service
from etcdpy.v3.store.watcher import Event, Watcher

NO_WATCH: Final = -1
"""The id in answers that concern no watch, or all of them."""

NO_PUT: Final = 0
NO_DELETE: Final = 1
PROGRESS_SPREAD: Final = 0.1

MAX_WATCHES: Final = 100_000
"""The limit for all watches on one member."""

_CODES: Final = {
    INVALID_ARGUMENT: "InvalidArgument",
    PERMISSION_DENIED: "PermissionDenied",
    UNAUTHENTICATED: "Unauthenticated",
}
"""Clients read the name of the code in `cancel_reason`, and log in again if their token was the reason."""


class _Watch:
    def __init__(self, id: int, watcher: Watcher, request: Fields, progress_seconds: float) -> None:
        self._progress_seconds = progress_seconds
        self.id = id
        self.watcher = watcher
        self.notifies_progress = request.get("progress_notify", False)
        self.is_split = request.get("fragment", False)
        self.progress_at = 0.0
        """When the client gets a progress report, unless there are events before."""
        self.postpone_progress()

    def postpone_progress(self) -> None:
        """The pause varies, so that the reports of many watches are not sent at the same time."""
        pause = self._progress_seconds * random.uniform(1, 1 + PROGRESS_SPREAD)
        self.progress_at = asyncio.get_running_loop().time() + pause

    def has_reached(self, revision: int) -> bool:
        """Whether the watch has begun, and its client has all events up to the present revision."""
        return not self.watcher.unread and self.watcher.start <= revision


class WatchStream:
    """Implements `etcdpy.http.stream.Stream`."""

    headers = STREAM_HEADERS

    def __init__(
        self,
        service: Service,
        requests: Sequence[Fields],
        token: str | None,
        may_use: Callable[[], bool],
        max_answer_bytes: int,
        progress_seconds: float,
    ) -> None:
        """`may_use` says whether the client may use this API at all."""
        self._service = service
        self._requests = requests
        self._token = token
        self._may_use = may_use
        self._max_answer_bytes = max_answer_bytes
        self._progress_seconds = progress_seconds
        self._watches: dict[int, _Watch] = {}
        self._next_id = 0
        self._news = asyncio.Event()
        self._write: Callable[[Fields], None]
        self._checked = self._auth_state

    async def send(self, client: Client, framing: Framing) -> bool:
        """Never ends by itself, as in etcd."""
        self._write = lambda answer: client.write(chunk(result_line(WATCH_ANSWER, answer), framing))
        try:
            for request in self._requests:
                self._handle(request)
            while True:
                await self._send_events(client)
                await self._wait()
                await client.drained()
        finally:
            for watch in self._watches.values():
                self._service.machine.store.unwatch(watch.watcher)

    def _handle(self, request: Fields) -> None:
        if "create_request" in request:
            self._create(request["create_request"])
        elif "cancel_request" in request:
            self._cancel(request["cancel_request"].get("watch_id", 0))
        elif "progress_request" in request and self._watches:
            revision = self._service.machine.store.revision
            if all(watch.has_reached(revision) for watch in self._watches.values()):
                self._write({"header": self._service.header(), "watch_id": NO_WATCH})

    def _create(self, request: Fields) -> None:
        key, end = request.get("key") or b"\0", request.get("range_end", b"")
        start, filters = request.get("start_revision", 0), request.get("filters", ())
        if start < 0:
            self._refuse(COMPACTED.message)
            return
        try:
            self._check_permission(key, end)
        except RequestError as refusal:
            self._refuse(f"rpc error: code = {_CODES[refusal.kind.code]} desc = {refusal}")
            return
        if self._service.machine.store.watches.count >= MAX_WATCHES:
            self._refuse(TOO_MANY_REQUESTS.message)
            return
        id = request.get("watch_id", 0)
        if id in self._watches and id:
            self._refuse("mvcc: duplicate watch ID provided on the WatchStream")
            return
        watcher = Watcher(
            key,
            end,
            start,
            self._news.set,
            request.get("prev_kv", False),
            NO_PUT in filters,
            NO_DELETE in filters,
        )
        try:
            self._service.machine.store.watch(watcher)
        except RequestError as refusal:
            self._refuse(str(refusal))
            return
        if not id:
            while self._next_id in self._watches:
                self._next_id += 1
            id = self._next_id
            self._next_id += 1
        self._watches[id] = _Watch(id, watcher, request, self._progress_seconds)
        self._write({"header": self._service.header(), "watch_id": id, "created": True})

    def _refuse(self, reason: str) -> None:
        refusal = {"watch_id": NO_WATCH, "created": True, "canceled": True, "cancel_reason": reason}
        self._write({"header": self._service.header(), **refusal})

    def _cancel(self, id: int, **more: object) -> None:
        watch = self._watches.pop(id, None)
        if watch is not None:
            self._service.machine.store.unwatch(watch.watcher)
            self._write({"header": self._service.header(), "watch_id": id, "canceled": True, **more})

    async def _wait(self) -> None:
        """Waits for events, or until a progress report is due. Sends the due reports."""
        reporting = [watch for watch in self._watches.values() if watch.notifies_progress]
        with suppress(TimeoutError):
            async with asyncio.timeout_at(min((watch.progress_at for watch in reporting), default=None)):
                await self._news.wait()
        self._news.clear()
        now = asyncio.get_running_loop().time()
        for watch in reporting:
            if watch.progress_at <= now:
                watch.postpone_progress()
                if watch.has_reached(self._service.machine.store.revision):
                    self._write({"header": self._service.header(), "watch_id": watch.id})

    async def _send_events(self, client: Client) -> None:
        """Sends one portion for each watch, so that they take turns. In between, other clients are served."""
        self._check_permissions()
        for watch in list(self._watches.values()):
            if watch.watcher.unread and watch.id in self._watches:
                self._send_next(watch)
                if watch.watcher.unread:
                    self._news.set()
                await client.drained()
                await asyncio.sleep(0)
                self._check_permissions()

    def _send_next(self, watch: _Watch) -> None:
        store = self._service.machine.store
        try:
            read = store.read_events(watch.watcher)
        except RequestError:
            self._cancel(
                watch.id, header=self._service.header_without_revision(), compact_revision=store.keys.compacted
            )
            return
        parts = list(self._parts(read.events)) if watch.is_split else [read.events]
        for number, events in enumerate(parts, start=1):
            if events:
                watch.postpone_progress()
                header = self._service.header(read.revision)
                listed = [
                    {"type": 0 if event.record.version else 1, "kv": event.record, "prev_kv": event.previous}
                    for event in events
                ]
                self._write({"header": header, "watch_id": watch.id, "fragment": number < len(parts), "events": listed})

    def _parts(self, events: Sequence[Event]) -> Iterator[Sequence[Event]]:
        """Each part is smaller than the largest answer, unless it is a single event."""
        begin = size = 0
        for place, event in enumerate(events):
            if size + event.size > self._max_answer_bytes and place > begin:
                yield events[begin:place]
                begin, size = place, 0
            size += event.size
        yield events[begin:]

    # Permissions

    def _check_permission(self, key: bytes, end: bytes) -> None:
        if not self._may_use():
            raise RequestError(DENIED)
        caller = self._service.identify(self._token)
        self._service.machine.auth.check(caller, key, end, PermissionKind.READ)

    @property
    def _auth_state(self) -> tuple[bool, int, bool]:
        """A value that changes when a user may have lost a permission."""
        auth = self._service.machine.auth
        return auth.enabled, auth.revision, self._may_use()

    def _check_permissions(self) -> None:
        """Ends the watches that the client may not have any more."""
        if self._auth_state == self._checked:
            return
        self._checked = self._auth_state
        for watch in list(self._watches.values()):
            try:
                self._check_permission(watch.watcher.key, watch.watcher.end)
            except RequestError:
                self._cancel(watch.id, cancel_reason=DENIED.message)
