"""The service Watch (etcd 3.5, v3rpc/watch.go): many watches on one stream.

The history of the store is the queue of each watch. So a client that reads slowly costs no memory, and gets all events
when it reads again. Its watch ends only if compaction has removed events that it still needs.

A progress notification says that the client has all events up to its revision. So it is only sent while a watch has no
unread events, and takes the same way to the client.
"""

from __future__ import annotations

import asyncio
import random
from collections import deque
from collections.abc import Iterator
from typing import Any, Final

from etcdpy.v3.commands import Caller, PermissionKind
from etcdpy.v3.errors import COMPACTED, DENIED, TOO_MANY_REQUESTS, RequestError
from etcdpy.v3.rpc.access import Access
from etcdpy.v3.rpc.call import Call, Session, Sink
from etcdpy.v3.rpc.counters import CODES
from etcdpy.v3.rpc.fan_out import FanOut
from etcdpy.v3.rpc.streams import run_for
from etcdpy.v3.schema.kinds import Fields
from etcdpy.v3.service import Service
from etcdpy.v3.store.watcher import EVENT_BYTES, Watcher
from etcdpy.v3.store.watches import Events

NO_WATCH: Final = -1
"""The id in responses that concern no watch, or all of them."""

NO_PUT: Final = 0
NO_DELETE: Final = 1
PROGRESS_SPREAD: Final = 0.1
_FRAGMENTS: Final = "fragments"

MAX_WATCHES = 100_000
"""The limit for all watches on one member."""


class WatchService:
    """`fragment_bytes` is the size at which responses are split, for watches that ask for it."""

    def __init__(self, service: Service, access: Access, fragment_bytes: int, progress_seconds: float) -> None:
        self.service = service
        self.access = access
        self.fragment_bytes = fragment_bytes
        self.progress_seconds = progress_seconds
        self.fan_out = FanOut()
        self.sessions: set[WatchSession] = set()

    def open(self, call: Call, sink: Sink) -> Session:
        session = WatchSession(self, call, sink)
        self.sessions.add(session)
        return session


class _Watch:
    """`login` is the user who created it, with what their token depends on. It is None without authentication."""

    def __init__(self, session: WatchSession, request: Fields, login: tuple[str, str, bytes] | None) -> None:
        filters = request.get("filters", ())
        self.session = session
        self.login = login
        self.id: int = request.get("watch_id", 0)
        self.is_split: bool = request.get("fragment", False)
        self.is_due = False
        self.wants_progress = False
        self.active_at = 0.0
        self.timer: asyncio.TimerHandle | None = None
        self.watcher = Watcher(
            request.get("key") or b"\0",
            request.get("range_end", b""),
            request.get("start_revision", 0),
            self.wake,
            request.get("prev_kv", False),
            NO_PUT in filters,
            NO_DELETE in filters,
        )

    def wake(self) -> None:
        if not self.is_due:
            self.is_due = True
            self.session.due.append(self)
            self.session.wake()

    def notify_progress(self, seconds: float) -> None:
        """Asks for a notification after each such time without events. The time varies, so that the notifications of
        many watches are not sent together."""
        loop = asyncio.get_running_loop()
        now = loop.time()
        if self.timer is None:
            self.active_at = now
        elif now >= self.active_at + seconds:
            self.active_at, self.wants_progress = now, True
            self.wake()
        due_at = self.active_at + seconds * random.uniform(1, 1 + PROGRESS_SPREAD)
        self.timer = loop.call_later(due_at - now, self.notify_progress, seconds)


class WatchSession:
    """`due` are the watches that have something to send."""

    def __init__(self, watches: WatchService, call: Call, sink: Sink) -> None:
        self._watches = watches
        self._service = watches.service
        self._access = watches.access
        self._store = watches.service.machine.store
        self._auth = watches.service.machine.auth
        self._call = call
        self._sink = sink
        self._by_id: dict[int, _Watch] = {}
        self._next_id = 0
        self._authorized_at = self._auth_state()
        self._wants_progress = False
        self._is_scheduled = False
        self._left_in_turn = 0
        self._waiting: asyncio.Task[None] | None = None
        self.due: deque[_Watch] = deque()

    # Requests

    def receive(self, request: Fields) -> None:
        if "create_request" in request:
            self._create(request["create_request"])
        elif "cancel_request" in request:
            self._cancel(request["cancel_request"].get("watch_id", 0), {})
        elif "progress_request" in request and self._by_id:
            self._wants_progress = True
            if self.due:
                self.wake()
            else:
                self._authorize_again()
                self._send_progress()

    def end_of_requests(self) -> None:
        """The watches go on, as in etcd."""

    def close(self) -> None:
        for watch in self._by_id.values():
            self._end(watch)
        self._by_id.clear()
        self.due.clear()
        self._watches.sessions.discard(self)
        if self._waiting is not None:
            self._waiting.cancel()

    def _create(self, request: Fields) -> None:
        if request.get("start_revision", 0) < 0:
            self._refuse(COMPACTED.message)
            return
        try:
            login = self._authorize(request.get("key") or b"\0", request.get("range_end", b""))
        except RequestError as refusal:
            # Clients read the name of the code, and log in again if their token was the reason.
            self._refuse(f"rpc error: code = {CODES[refusal.kind.code]} desc = {refusal}")
            return
        watch = _Watch(self, request, login)
        if self._store.watches.count >= MAX_WATCHES:
            self._refuse(TOO_MANY_REQUESTS.message)
        elif watch.id and watch.id in self._by_id:
            self._refuse("mvcc: duplicate watch ID provided on the WatchStream")
        else:
            self._begin(watch, request.get("progress_notify", False))

    def _begin(self, watch: _Watch, notifies_progress: bool) -> None:
        try:
            self._store.watch(watch.watcher)
        except RequestError as refusal:
            self._refuse(str(refusal))
            return
        if not watch.id:
            while self._next_id in self._by_id:
                self._next_id += 1
            watch.id = self._next_id
            self._next_id += 1
        self._by_id[watch.id] = watch
        if notifies_progress:
            watch.notify_progress(self._watches.progress_seconds)
        if watch.watcher.unread:
            watch.wake()
        self._sink.send({"header": self._service.header(), "watch_id": watch.id, "created": True})

    def _refuse(self, reason: str) -> None:
        refusal = {"watch_id": NO_WATCH, "created": True, "canceled": True, "cancel_reason": reason}
        self._sink.send({"header": self._service.header(), **refusal})

    def _cancel(self, id: int, more: Fields) -> None:
        watch = self._by_id.pop(id, None)
        if watch is not None:
            self._end(watch)
            self._sink.send({"header": self._service.header(), "watch_id": id, "canceled": True, **more})

    def _end(self, watch: _Watch) -> None:
        self._store.unwatch(watch.watcher)
        if watch.timer is not None:
            watch.timer.cancel()

    # Events

    def wake(self) -> None:
        if not self._is_scheduled and self._waiting is None:
            self._is_scheduled = True
            self._watches.fan_out.schedule(self._step)

    def _step(self) -> bool:
        """Serves one watch. Returns whether the turn of this stream goes on: it has one for each watch that was due."""
        if not self._left_in_turn:
            self._left_in_turn = len(self.due)
        if self._by_id and self._sink.is_congested:
            self._is_scheduled, self._left_in_turn = False, 0
            self._waiting = run_for(self._sink, self._send_later())
            return False
        self._send_next()
        self._left_in_turn = min(max(self._left_in_turn - 1, 0), len(self.due))
        if self._left_in_turn:
            return True
        self._is_scheduled = False
        if self.due:
            self.wake()
        return False

    async def _send_later(self) -> None:
        await self._sink.drained()
        self._waiting = None
        if self.due or self._wants_progress:
            self.wake()

    def _send_next(self) -> None:
        self._authorize_again()
        if self.due:
            watch = self.due.popleft()
            watch.is_due = False
            if watch.watcher.active:
                self._serve(watch)
        if self._wants_progress and not self.due:
            self._send_progress()

    def _serve(self, watch: _Watch) -> None:
        wants_progress, watch.wants_progress = watch.wants_progress, False
        if watch.watcher.unread:
            self._send_events(watch)
        elif wants_progress and watch.watcher.start <= self._store.revision:
            self._sink.send({"header": self._service.header(), "watch_id": watch.id})

    def _send_events(self, watch: _Watch) -> None:
        try:
            events = self._store.read_events(watch.watcher)
        except RequestError:
            header = self._service.header_without_revision()
            self._cancel(watch.id, {"header": header, "compact_revision": self._store.keys.compacted})
            return
        if watch.watcher.unread:
            watch.wake()
        if not events.records:
            return
        if watch.timer is not None:
            watch.active_at = asyncio.get_running_loop().time()
        header = self._service.header(events.revision)
        if watch.is_split:
            if _FRAGMENTS not in events.encoded:
                events.encoded[_FRAGMENTS] = list(_fragments(events, self._watches.fragment_bytes))
            *fragments, events = events.encoded[_FRAGMENTS]
            for fragment in fragments:
                self._sink.send({"header": header, "watch_id": watch.id, "fragment": True, "events": fragment})
        self._sink.send({"header": header, "watch_id": watch.id, "events": events})

    def _send_progress(self) -> None:
        """One response for the whole stream. As in etcd, there is none while a watch begins in the future."""
        self._wants_progress = False
        revision = self._store.revision
        if self._by_id and all(watch.watcher.start <= revision for watch in self._by_id.values()):
            self._sink.send({"header": self._service.header(), "watch_id": NO_WATCH})

    # Permissions

    def _authorize(self, key: bytes, end: bytes) -> tuple[str, str, bytes] | None:
        """Returns the login. Raises RequestError."""
        caller = self._access.caller(self._call)
        self._auth.check(caller, key, end, PermissionKind.READ)
        return None if caller is None else self._login_of(caller.user)

    def _login_of(self, name: str) -> tuple[str, str, bytes]:
        user = self._auth.users.get(name)
        return name, "" if user is None else user.password_hash, self._auth.secret

    def _auth_state(self) -> Any:
        """A value that changes when a user may have lost a permission."""
        auth = self._auth
        return auth.enabled, auth.revision, auth.secret, self._access.shuts_out(self._call)

    def _authorize_again(self) -> None:
        """Ends the watches that the client may not have any more. A token that has only expired ends none."""
        state = self._auth_state()
        if state == self._authorized_at:
            return
        self._authorized_at = state
        for watch in list(self._by_id.values()):
            key, end, login = watch.watcher.key, watch.watcher.end, watch.login
            try:
                if login is not None and self._auth.enabled and login == self._login_of(login[0]):
                    self._auth.check(Caller(login[0], self._auth.revision), key, end, PermissionKind.READ)
                else:
                    watch.login = self._authorize(key, end)
            except RequestError:
                self._cancel(watch.id, {"cancel_reason": DENIED.message})


def _fragments(events: Events, limit: int) -> Iterator[Events]:
    """Each one is smaller than the limit, unless it is a single event."""
    records, previous = events.records, events.previous

    def part(begin: int, end: int) -> Events:
        return Events(records[begin:end], events.revision, None if previous is None else previous[begin:end])

    begin = total = 0
    for place, record in enumerate(records):
        before = None if previous is None else previous[place]
        size = (
            EVENT_BYTES
            + len(record.key)
            + len(record.value)
            + (0 if before is None else len(before.key) + len(before.value))
        )
        if total + size > limit and place > begin:
            yield part(begin, place)
            begin, total = place, 0
        total += size
    yield part(begin, len(records))
