"""The service Watch (etcd 3.5, v3rpc/watch.go): many watches on one stream.

The history of the store is the queue of each watch. So a client that reads slowly costs no memory, and gets all events
when it reads again. Its watch ends only if compaction has removed events that it still needs. A stream has two jobs for
the scheduler, so that live events wait neither for large reads nor for watches that catch up.

A progress notification says that the client has all events up to its revision. So it is only sent while a watch has no
unread events, and takes the same way to the client.
"""

from __future__ import annotations

import asyncio
import random
from collections import deque
from collections.abc import Generator, Iterator
from typing import Any, Final

from etcdpy.base.protocol.kinds import Fields
from etcdpy.server.process.memory import UNCOUNTED_BYTES, Reservation
from etcdpy.server.process.record import REFUSALS
from etcdpy.server.process.scheduler import LARGE, LIVE, Job, Share
from etcdpy.server.process.work import Work
from etcdpy.server.v3.commands import PermissionKind
from etcdpy.server.v3.errors import COMPACTED, DENIED, TOO_MANY_REQUESTS, RequestError
from etcdpy.server.v3.rpc.access import Access
from etcdpy.server.v3.rpc.call import Call, Session, Sink
from etcdpy.server.v3.rpc.counters import CODES
from etcdpy.server.v3.rpc.streams import INTERNAL_ERROR, run_for
from etcdpy.server.v3.service import Service
from etcdpy.server.v3.store.watcher import EVENTS_AT_ONCE, Events, Watcher, event_size

NO_WATCH: Final = -1
"""The id in responses that concern no watch, or all of them."""

NO_PUT: Final = 0
NO_DELETE: Final = 1
PROGRESS_SPREAD: Final = 0.1

MAX_WATCHES = 100_000
"""The limit for all watches on one member. For a connection with few, it is twice as high."""
FEW_WATCHES = 100


class WatchService:
    """`fragment_bytes` is the size at which responses are split, for watches that ask for it."""

    def __init__(self, service: Service, access: Access, fragment_bytes: int, progress_seconds: float) -> None:
        self.service = service
        self.access = access
        self.fragment_bytes = fragment_bytes
        self.progress_seconds = progress_seconds
        self.sessions: set[WatchSession] = set()

    def open(self, call: Call, sink: Sink) -> Session:
        session = WatchSession(self, call, sink)
        self.sessions.add(session)
        return session

    def has_room(self, share: Share) -> bool:
        count = self.service.machine.store.watches.count
        has_room = count < MAX_WATCHES or (count < 2 * MAX_WATCHES and share.watches < FEW_WATCHES)
        if not has_room:
            REFUSALS["watches"] += 1
        return has_room


class _Watch:
    def __init__(self, session: WatchSession, request: Fields) -> None:
        filters = request.get("filters", ())
        self.session = session
        self.id: int = request.get("watch_id", 0)
        self.is_split: bool = request.get("fragment", False)
        self.is_due = False
        self.wants_progress = False
        self.active_at = 0.0
        self.timer: asyncio.TimerHandle | None = None
        self.reservation: Reservation | None = None
        self.watcher = Watcher(
            request.get("key") or b"\0",
            request.get("range_end", b""),
            request.get("start_revision", 0),
            self.wake,
            request.get("prev_kv", False),
            NO_PUT in filters,
            NO_DELETE in filters,
        )

    def reserve(self, share: Share) -> bool:
        """Returns False if there is no room for its keys."""
        size = len(self.watcher.key) + len(self.watcher.end)
        if size > UNCOUNTED_BYTES:
            self.reservation = share.memory.lasting.reserve_now(share, size)
        return size <= UNCOUNTED_BYTES or self.reservation is not None

    def release(self) -> None:
        """The watcher and the timer refer back to this object, so they must let go of it."""
        self.watcher.on_events = bool
        if self.reservation is not None:
            self.reservation.release()
        if self.timer is not None:
            self.timer.cancel()

    def wake(self) -> None:
        self.session.live.add(self)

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


class _Due(Job):
    """The watches of a stream that have something to send."""

    def __init__(self, session: WatchSession, sink: Sink, work: Work, kind: int) -> None:
        super().__init__(work.share, kind)
        self.watches: deque[_Watch] = deque()
        self._session: WatchSession | None = session
        self._sink = sink

    def close(self) -> None:
        """Drops the session and its watches, which refer back to this job."""
        self._session = None
        self.watches.clear()

    def fail(self) -> None:
        self._sink.finish(RequestError(INTERNAL_ERROR))

    def add(self, watch: _Watch) -> None:
        if not watch.is_due:
            watch.is_due = True
            self.watches.append(watch)
            self.schedule()

    def step(self) -> bool:
        session = self._session
        while session is not None and session.serve_next(self.watches):
            if not self.share.has_turn():
                return bool(self.watches)
        return False


class WatchSession:
    """While `_waiting` runs, no events are sent. While it sends fragments, requests wait, too: a client drops the
    fragments that it has if another response comes between them."""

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
        self._waiting: asyncio.Task[None] | None = None
        self._postponed: deque[Fields] | None = None
        self._work = call.work
        self.live = _Due(self, sink, call.work, LIVE)
        self._behind = _Due(self, sink, call.work, LARGE)

    # Requests

    def receive(self, request: Fields) -> None:
        if self._postponed is None:
            self._execute(request)
        else:
            self._postponed.append(request)
            self._sink.pause_requests()

    def _execute(self, request: Fields) -> None:
        if "create_request" in request:
            self._create(request["create_request"])
        elif "cancel_request" in request:
            self._cancel(request["cancel_request"].get("watch_id", 0), {})
        elif "progress_request" in request and self._by_id:
            self._wants_progress = True
            if not self._has_events:
                self._authorize_again()
                self._send_progress()

    def end_of_requests(self) -> None:
        """The watches go on, as in etcd."""

    def close(self) -> None:
        watches, self._by_id = self._by_id, {}
        self._watches.sessions.discard(self)
        if self._waiting is not None:
            self._waiting.cancel()
        if self._postponed is not None:
            self._postponed.clear()
        Work(self._work.share).start(self._end_all(watches), lambda _: None)

    def _end_all(self, watches: dict[int, _Watch]) -> Iterator[None]:
        for watch in watches.values():
            self._end(watch)
            yield None
        self.live.close()
        self._behind.close()

    def _create(self, request: Fields) -> None:
        if request.get("start_revision", 0) < 0:
            self._refuse(COMPACTED.message)
            return
        try:
            self._authorize(request.get("key") or b"\0", request.get("range_end", b""))
        except RequestError as refusal:
            # Clients read the name of the code, and log in again if their token was the reason.
            self._refuse(f"rpc error: code = {CODES[refusal.kind.code]} desc = {refusal}")
            return
        watch = _Watch(self, request)
        if watch.id and watch.id in self._by_id:
            watch.release()
            self._refuse("mvcc: duplicate watch ID provided on the WatchStream")
        elif not self._watches.has_room(self._work.share) or not watch.reserve(self._work.share):
            watch.release()
            self._refuse(TOO_MANY_REQUESTS.message)
        else:
            self._begin(watch, request.get("progress_notify", False))

    def _begin(self, watch: _Watch, notifies_progress: bool) -> None:
        try:
            self._store.watch(watch.watcher)
        except RequestError as refusal:
            watch.release()
            self._refuse(str(refusal))
            return
        if not watch.id:
            while self._next_id in self._by_id:
                self._next_id += 1
            watch.id = self._next_id
            self._next_id += 1
        self._by_id[watch.id] = watch
        self._work.share.watches += 1
        if notifies_progress:
            watch.notify_progress(self._watches.progress_seconds)
        if watch.watcher.unread:
            self._behind.add(watch)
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
        self._work.share.watches -= 1
        watch.release()

    # Events

    @property
    def _has_events(self) -> bool:
        return bool(self.live.watches or self._behind.watches) or self._waiting is not None

    def serve_next(self, due: deque[_Watch]) -> bool:
        """Returns whether the next one may follow."""
        if not self._by_id:
            due.clear()
        if not self._by_id or self._waiting is not None:
            return False
        if self._sink.is_congested:
            self._waiting = run_for(self._sink, self._go_on_when_drained())
            return False
        self._authorize_again()
        if due:
            watch = due.popleft()
            watch.is_due = False
            if watch.watcher.active:
                self._serve(watch)
        if self._wants_progress and not self._has_events:
            self._send_progress()
        return bool(due)

    async def _go_on_when_drained(self) -> None:
        await self._sink.drained()
        self._go_on()

    def _go_on(self) -> None:
        self._waiting = None
        if self.live.watches or self._wants_progress:
            self.live.schedule()
        if self._behind.watches:
            self._behind.schedule()

    def _serve(self, watch: _Watch) -> None:
        wants_progress, watch.wants_progress = watch.wants_progress, False
        if watch.watcher.unread:
            self._send_events(watch)
        elif wants_progress and watch.watcher.start <= self._store.revision:
            self._sink.send({"header": self._service.header(), "watch_id": watch.id})

    def _send_events(self, watch: _Watch) -> None:
        before = watch.watcher.unread - 1
        try:
            events = self._store.read_events(watch.watcher)
        except RequestError:
            header = self._service.header_without_revision()
            self._cancel(watch.id, {"header": header, "compact_revision": self._store.keys.compacted})
            return
        if watch.watcher.unread:
            self._behind.add(watch)
        if not events.records:
            return
        if watch.timer is not None:
            watch.active_at = asyncio.get_running_loop().time()
        if events.is_complete and not (watch.is_split and events.size > self._watches.fragment_bytes):
            self._sink.send({"header": self._service.header(events.revision), "watch_id": watch.id, "events": events})
            return
        completed = asyncio.Event()
        self._service.read_in_steps(self._work, before, events.completed(), lambda _: completed.set())
        self._waiting = run_for(self._sink, self._send_large(watch, events, completed))

    async def _send_large(self, watch: _Watch, events: Events, completed: asyncio.Event) -> None:
        await completed.wait()
        if self._work.has_ended:
            return
        if watch.watcher.active:
            postponed = self._postponed = deque[Fields]()
            await self._send_fragments(watch, events)
            await self._work.finish(self._execute_all(postponed))
            self._sink.resume_requests()
        self._go_on()

    async def _send_fragments(self, watch: _Watch, events: Events) -> None:
        response = {"header": self._service.header(events.revision), "watch_id": watch.id}
        begin = 0
        while watch.is_split:
            fragment = await self._work.finish(_fragment(events, begin, self._watches.fragment_bytes))
            begin += len(fragment.records)
            if begin == len(events.records):
                events = fragment
                break
            self._sink.send({**response, "fragment": True, "events": fragment})
            await self._sink.drained()
        self._sink.send({**response, "events": events})

    def _execute_all(self, requests: deque[Fields]) -> Generator[None, None, None]:
        while requests:
            self._execute(requests.popleft())
            yield None
        self._postponed = None

    def _send_progress(self) -> None:
        """One response for the whole stream. As in etcd, there is none while a watch begins in the future."""
        self._wants_progress = False
        revision = self._store.revision
        if self._by_id and all(watch.watcher.start <= revision for watch in self._by_id.values()):
            self._sink.send({"header": self._service.header(), "watch_id": NO_WATCH})

    # Permissions

    def _authorize(self, key: bytes, end: bytes) -> None:
        """Raises RequestError."""
        self._auth.check(self._access.caller(self._call), key, end, PermissionKind.READ)

    def _auth_state(self) -> Any:
        """A value that changes when a user may have lost a permission."""
        auth = self._auth
        return auth.enabled, auth.revision, auth.secret, self._access.shuts_out(self._call)

    def _authorize_again(self) -> None:
        """Ends the watches that the client may not have any more."""
        state = self._auth_state()
        if state == self._authorized_at:
            return
        self._authorized_at = state
        for watch in list(self._by_id.values()):
            try:
                self._authorize(watch.watcher.key, watch.watcher.end)
            except RequestError:
                self._cancel(watch.id, {"cancel_reason": DENIED.message})


def _fragment(events: Events, begin: int, limit: int) -> Generator[None, None, Events]:
    """The events from `begin` on that are smaller than the limit together, and at least one."""
    records, previous = events.records, events.previous
    end, total = begin, 0
    while end < len(records):
        total += event_size(records[end], None if previous is None else previous[end])
        if total > limit and end > begin:
            break
        end += 1
        if end % EVENTS_AT_ONCE == 0:
            yield None
    fragment = Events(records[begin:end], events.revision, None if previous is None else previous[begin:end])
    yield from fragment.completed()
    return fragment
