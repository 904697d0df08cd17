"""Sends the events of a watch to the client, each as an HTTP chunk (etcd 3.4: handleKeyWatch).

Events are written immediately when they are applied, without another task. But thousands may watch a key. So if the
event loop has no time left, the events of a stream wait for their client's turn, and so does the large one of a poll.
If the client reads too slowly, the watcher is paused. If its queue is full, the connection is closed.
"""

from __future__ import annotations

import asyncio
from functools import lru_cache, partial
from typing import Final

from etcdpy.server.http.responses import Headers
from etcdpy.server.http.stream import Client, Finish, LongPoll
from etcdpy.server.http.wire import Framing, chunk, last_chunk
from etcdpy.server.process.scheduler import LIVE, Job
from etcdpy.server.process.work import Work, one_step
from etcdpy.server.v2.api.render import event_body, watch_headers
from etcdpy.server.v2.auth.access_control import AccessControl
from etcdpy.server.v2.commands import Watch
from etcdpy.server.v2.service import Service
from etcdpy.server.v2.store.event import Event
from etcdpy.server.v2.store.watcher import Watcher

LARGE_EVENT_BYTES: Final = 8 << 10
BATCH_BYTES: Final = 64 << 10
MANY_EVENTS: Final = 100
"""Writing a batch of so many costs less than making it, and waiting could overflow the watcher's queue."""


class WatchPoll(LongPoll):
    """A watch for one event. The watcher exists immediately, so the caller must call `wait` or `close` before it awaits
    anything."""

    def __init__(self, service: Service, access_control: AccessControl, watch: Watch, work: Work) -> None:
        """Raises `EtcdError` 401."""
        assert watch.access is not None
        self._framing: Framing
        self._finish: Finish | None = None
        self._work = work
        self._store = service.store
        self._watcher: Watcher = service.watch(watch, self._on_event, self._on_closed)
        self._forget = access_control.watch_over(watch.access, self._on_closed)
        work.share.watches += 1
        super().__init__(_headers(service, self._watcher))

    def wait(self, framing: Framing, finish: Finish) -> None:
        self._framing = framing
        self._finish = finish
        self._watcher.resume()

    def close(self) -> None:
        self._finish = None
        self._work.share.watches -= 1
        self._forget()
        self._store.unwatch(self._watcher)

    def _on_event(self, event: Event) -> None:
        data = _chunk(event, self._framing)
        if len(data) <= LARGE_EVENT_BYTES:
            self._end(data + last_chunk(self._framing), True)
        else:
            self._work.start(
                one_step(partial(self._end, _joined(data, last_chunk(self._framing)), True)), _raise_failure, LIVE
            )

    def _on_closed(self) -> None:
        """Events were lost, or the user has lost the permission."""
        if self._finish is not None:
            self._end(last_chunk(self._framing), False)

    def _end(self, rest: bytes, is_complete: bool) -> None:
        finish, self._finish = self._finish, None
        if finish is not None:
            finish(rest, is_complete)


class WatchStream(Job):
    """A watch with `stream=true`. It implements `etcdpy.server.http.stream.Stream`. The watcher exists immediately, so
    the caller must call `send` before it awaits anything else."""

    def __init__(self, service: Service, access_control: AccessControl, watch: Watch, work: Work) -> None:
        """Raises `EtcdError` 401."""
        assert watch.access is not None
        super().__init__(work.share, LIVE)
        self._access_control = access_control
        self._access = watch.access
        self._client: Client
        self._framing: Framing
        self._wakeup = asyncio.get_running_loop().create_future()
        self._ended = False
        self._batch: list[bytes] = []
        self._batch_bytes = 0
        self._is_collecting = False
        self._store = service.store
        self._watcher: Watcher = service.watch(watch, self._on_event, self._on_closed)
        self.headers = _headers(service, self._watcher)

    async def send(self, client: Client, framing: Framing) -> bool:
        """Writes events until the watch ends."""
        self._client = client
        self._framing = framing
        forget = self._access_control.watch_over(self._access, self._revoke)
        self.share.watches += 1
        try:
            self._watcher.resume()
            while not self._ended:
                await self._wakeup
                self._wakeup = asyncio.get_running_loop().create_future()
                if not self._ended:
                    await client.drained()
                    self.schedule()
        finally:
            self._ended = True
            self.share.watches -= 1
            forget()
            self._store.unwatch(self._watcher)
        return False

    def step(self) -> bool:
        """Writes the waiting events together, up to `BATCH_BYTES`."""
        if not self._ended and self._batch_bytes < BATCH_BYTES:
            self._is_collecting = True
            self._watcher.resume()
            self._is_collecting = False
        has_more = self._batch_bytes >= BATCH_BYTES
        self._write_batch()
        return not self._ended and not self._waits_for_client() and has_more

    def _write_batch(self) -> None:
        batch, self._batch, self._batch_bytes = self._batch, [], 0
        if batch and not self._ended:
            self._client.write(b"".join(batch))

    def _waits_for_client(self) -> bool:
        if not self._client.is_congested:
            return False
        self._watcher.pause()
        self._wake()
        return True

    def _revoke(self) -> None:
        """Ends the watch immediately, because its user has lost the permission."""
        self._store.unwatch(self._watcher)
        self._on_closed()

    def _on_event(self, event: Event) -> None:
        data = _chunk(event, self._framing)
        if not self._is_collecting and not self.is_queued and self.share.has_turn():
            self._client.write(data)
            self._waits_for_client()
            return
        self._batch.append(data)
        self._batch_bytes += len(data)
        if self._batch_bytes >= BATCH_BYTES:
            if self._is_collecting or len(self._batch) < MANY_EVENTS:
                self._watcher.pause()
            else:
                self._write_batch()
                self._waits_for_client()
        if not self._is_collecting:
            self.schedule()

    def _on_closed(self) -> None:
        self._client.write(last_chunk(self._framing))
        self._ended = True
        self._wake()

    def _wake(self) -> None:
        if not self._wakeup.done():
            self._wakeup.set_result(None)


def _raise_failure(result: object) -> None:
    if isinstance(result, Exception) and not isinstance(result, ConnectionError):
        raise result


def _headers(service: Service, watcher: Watcher) -> Headers:
    return watch_headers(service.cluster_id, watcher.start_index, service.node.raft_index, service.node.term)


@lru_cache(maxsize=1)
def _joined(data: bytes, end: bytes) -> bytes:
    """All polls share one copy of a large event."""
    return data + end


def _chunk(event: Event, framing: Framing) -> bytes:
    if not framing.version:
        return event_body(event)
    data = event.chunked
    if data is None:
        data = event.chunked = chunk(event_body(event), framing)
        event.count_json(len(data))
    return data
