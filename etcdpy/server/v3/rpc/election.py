"""The service Election (etcd 3.5, client/v3/concurrency/election.go). The leader holds a lock whose key has a value."""

from __future__ import annotations

from typing import Any, Final

from etcdpy.base.protocol.kinds import Fields
from etcdpy.server.v3.commands import DeleteRange, Operation, PermissionKind, Put, Range, SortOrder, SortTarget, Txn
from etcdpy.server.v3.errors import UNKNOWN, ErrorKind, RequestError
from etcdpy.server.v3.rpc.access import Access
from etcdpy.server.v3.rpc.call import Call, Sink
from etcdpy.server.v3.rpc.lock import Changes, Locks, created_at, keys_of
from etcdpy.server.v3.service import Service
from etcdpy.server.v3.store.record import Record

NO_LEADER_KEY: Final = ErrorKind(UNKNOWN, '"leader" field must be provided')
NOT_ELECTED: Final = ErrorKind(UNKNOWN, "election: not leader")
NOBODY_ELECTED: Final = ErrorKind(UNKNOWN, "election: no leader")


class Elections:
    def __init__(self, service: Service, access: Access, locks: Locks) -> None:
        self._service = service
        self._access = access
        self._locks = locks

    async def campaign(self, request: Fields, call: Call) -> Fields:
        name = request.get("name", b"")
        own, revision, _ = await self._locks.acquire(name, request.get("lease", 0), request.get("value", b""), call)
        leader = {"name": name, "key": own.key, "rev": own.create_revision, "lease": own.lease}
        return {"header": self._service.header(revision), "leader": leader}

    async def proclaim(self, request: Fields, call: Call) -> Fields:
        leader = _leader_key(request)
        put = Put(leader.get("key", b""), request.get("value", b""), leader.get("lease", 0))
        result = await self._as_leader(leader, put._replace(ignore_lease=not put.lease), call)
        if not result.succeeded:
            raise RequestError(NOT_ELECTED)
        return {"header": self._service.header(result.revision)}

    async def resign(self, request: Fields, call: Call) -> Fields:
        leader = _leader_key(request)
        result = await self._as_leader(leader, DeleteRange(leader.get("key", b"")), call)
        return {"header": self._service.header(result.revision)}

    async def leader(self, request: Fields, call: Call) -> Fields:
        record, revision = await self._oldest(request.get("name", b""), call)
        if record is None:
            raise RequestError(NOBODY_ELECTED)
        return {"header": self._service.header(revision), "kv": record}

    async def observe(self, request: Fields, call: Call, sink: Sink) -> None:
        """Sends each leader and each of its values."""
        name = request.get("name", b"")
        while True:
            leader, revision = await self._oldest(name, call)
            if leader is not None:
                sink.send({"header": self._service.header(revision), "kv": leader})
            await self._follow(name, leader, revision, call, sink)

    async def _follow(self, name: bytes, leader: Record | None, revision: int, call: Call, sink: Sink) -> None:
        """Returns when the leader has gone. Without one, the first new key is the leader."""
        key, end = keys_of(name)
        machine = self._service.machine
        with Changes(machine.store, key, end, revision + 1) as changes:
            while records := await changes.next(call.work):
                machine.auth.check(self._access.caller(call), key, end, PermissionKind.READ)
                for record in records:
                    if leader is None or record.key == leader.key:
                        if not record.version:
                            return
                        leader = record
                        sink.send({"header": self._service.header(record.mod_revision), "kv": record})
                await sink.drained()

    async def _oldest(self, name: bytes, call: Call) -> tuple[Record | None, int]:
        result = await self._locks.execute(Range(*keys_of(name), 1, 0, SortOrder.ASCEND, SortTarget.CREATE), call)
        return result.records[0] if result.records else None, result.revision

    async def _as_leader(self, leader: Fields, change: Operation, call: Call) -> Any:
        is_same = created_at(leader.get("key", b""), leader.get("rev", 0))
        return await self._locks.execute(Txn([is_same], [change], []), call)


def _leader_key(request: Fields) -> Fields:
    if "leader" not in request:
        raise RequestError(NO_LEADER_KEY)
    leader: Fields = request["leader"]
    return leader
