"""The service Lock, and the queue of keys that elections use, too (etcd 3.5, client/v3/concurrency).

Each client puts the key `NAME/LEASE`, and the oldest key holds the lock. Clients that do this themselves, such as
`etcdctl lock`, wait in the same queue. All steps are normal requests with the client's permissions.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any, Final, NamedTuple

from cluster.errors import without_frames
from etcdpy.base.protocol.kinds import Fields
from etcdpy.server.process.work import Work
from etcdpy.server.v3.commands import (
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRange,
    Operation,
    Put,
    Range,
    SortOrder,
    SortTarget,
    Txn,
)
from etcdpy.server.v3.errors import UNAVAILABLE, UNKNOWN, ErrorKind, RequestError
from etcdpy.server.v3.rpc.call import Call
from etcdpy.server.v3.rpc.kv import Keys
from etcdpy.server.v3.rpc.lease import Leases
from etcdpy.server.v3.service import Service
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.store import Store
from etcdpy.server.v3.store.watcher import Watcher

DEFAULT_TTL: Final = 60
"""A request without a lease gets one for this many seconds."""

SESSION_EXPIRED: Final = ErrorKind(UNKNOWN, "mutex: session is expired")


class Turn(NamedTuple):
    """The client's key, the revision of its write, and a revision at which the key was the oldest one."""

    own: Record
    written_at: int
    acquired_at: int


class Locks:
    def __init__(self, service: Service, keys: Keys, leases: Leases) -> None:
        self._service = service
        self._keys = keys
        self._leases = leases

    async def lock(self, request: Fields, call: Call) -> Fields:
        turn = await self.acquire(request.get("name", b""), request.get("lease", 0), None, call)
        return {"header": self._service.header(turn.acquired_at), "key": turn.own.key}

    async def unlock(self, request: Fields, call: Call) -> Fields:
        result = await self.execute(DeleteRange(request.get("key", b"")), call)
        return {"header": self._service.header(result.revision)}

    async def execute(self, command: Operation, call: Call) -> Any:
        with _AsUnknown():
            return await self._keys.result(command, call)

    async def acquire(self, name: bytes, lease: int, value: bytes | None, call: Call) -> Turn:
        """Returns when the client's key is the oldest one. With a `value`, a key that exists already gets it, too. If
        this fails or is cancelled, the key is deleted."""
        with _AsUnknown():
            lease = lease or (await self._leases.grant({"TTL": DEFAULT_TTL}, call))["ID"]
        key = b"%b/%x" % (name, lease)
        reads = [Range(key), Range(*keys_of(name), count_only=True)]  # without the permission to wait, nothing is put
        enqueue = Txn([created_at(key, 0)], [Put(key, value or b"", lease), *reads], reads[:1])
        enqueued = asyncio.create_task(self.execute(enqueue, call))
        try:
            result = await asyncio.shield(enqueued)
            own = _own_record(result)
            if result.succeeded and result.responses[2].count == 1:
                return Turn(own, result.revision, result.revision)
            if value is not None and own.value != value:
                result = await self.execute(
                    Txn([created_at(key, own.create_revision)], [Put(key, value, lease)], []), call
                )
            return Turn(own, result.revision, await self._wait_for_turn(name, own, call))
        except (RequestError, asyncio.CancelledError):
            try:
                own = _own_record(await enqueued)
                await self.execute(Txn([created_at(key, own.create_revision)], [DeleteRange(key)], []), call)
            except RequestError as failure:
                without_frames(failure)  # `enqueued` keeps it
            raise

    async def _wait_for_turn(self, name: bytes, own: Record, call: Call) -> int:
        """Only the next older key is watched, so a release wakes one client."""
        key, end = keys_of(name)
        older = Range(key, end, 1, 0, SortOrder.DESCEND, SortTarget.CREATE, max_create_revision=own.create_revision - 1)
        while True:
            result = await self.execute(Txn([created_at(own.key, own.create_revision)], [older], []), call)
            if not result.succeeded:
                raise RequestError(SESSION_EXPIRED)
            if not result.responses[0].records:
                return int(result.revision)
            before = result.responses[0].records[0]
            with Changes(self._service.machine.store, before.key, b"", result.revision + 1, no_put=True) as changes:
                await changes.next(call.work)


class Changes:
    """A watch for a coroutine. It checks no permission."""

    def __init__(self, store: Store, key: bytes, end: bytes, start: int, *, no_put: bool = False) -> None:
        self._store = store
        self._news = asyncio.Event()
        self._watcher = Watcher(key, end, start, self._news.set, no_put=no_put)

    def __enter__(self) -> Changes:
        self._store.watch(self._watcher)
        return self

    def __exit__(self, *exception: object) -> None:
        self._store.unwatch(self._watcher)

    async def next(self, work: Work) -> list[Record]:
        """Waits for changes. Returns none if compaction has removed some."""
        while True:
            if not self._watcher.unread:
                self._news.clear()
                await self._news.wait()
            try:
                records = (await work.in_turn(partial(self._store.read_events, self._watcher))).records
            except RequestError:
                return []
            if records:
                return records


def keys_of(name: bytes) -> tuple[bytes, bytes]:
    """The range of the keys below `NAME/`."""
    return name + b"/", name + b"0"


def created_at(key: bytes, revision: int) -> Compare:
    return Compare(key, b"", CompareTarget.CREATE, CompareResult.EQUAL, revision)


def _own_record(enqueued: Any) -> Record:
    record: Record = enqueued.responses[1 if enqueued.succeeded else 0].records[0]
    return record


class _AsUnknown:
    """In etcd, these services use a client, whose errors keep their text but lose their code. `Unavailable` stays, so
    that clients try another member.

    From Python 3.12 on, a `contextmanager` that replaces an exception would leave a reference cycle."""

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, RequestError) and error.kind.code != UNAVAILABLE:
            raise RequestError(ErrorKind(UNKNOWN, error.kind.message)) from error
