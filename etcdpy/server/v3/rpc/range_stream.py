"""The method KV.RangeStream (etcd 3.7, etcdserver/v3_server.go).

A chunk is read when the client has taken the one before. So a slow client delays no compaction: as in etcd, its stream
ends as "compacted".
"""

from __future__ import annotations

from functools import partial
from typing import Final

from etcdpy.base.protocol.kinds import Fields
from etcdpy.server.cluster_service import awaited
from etcdpy.server.process.errors import WorkEnded
from etcdpy.server.process.scheduler import LARGE, SMALL
from etcdpy.server.v3.checks import check
from etcdpy.server.v3.commands import Range, SortOrder, SortTarget
from etcdpy.server.v3.errors import CANCELED, UNIMPLEMENTED, ErrorKind, RequestError
from etcdpy.server.v3.rpc.call import Call, Sink
from etcdpy.server.v3.rpc.kv import SMALL_RECORDS, Keys, result_bytes
from etcdpy.server.v3.rpc.kv_requests import range_of
from etcdpy.server.v3.service import Service
from etcdpy.server.v3.store.range_chunks import CHUNK_KEYS, RangeChunks
from etcdpy.server.v3.store.ranges import RangeResult

CUSTOM_ORDER: Final = ErrorKind(UNIMPLEMENTED, "RangeStream does not support custom sort orders")
REVISION_FILTERS: Final = ErrorKind(UNIMPLEMENTED, "RangeStream does not support revision filters")


class RangeStreams:
    def __init__(self, service: Service, keys: Keys) -> None:
        self._service = service
        self._keys = keys

    async def send(self, request: Fields, call: Call, sink: Sink) -> None:
        """Each response has a `RangeResult`. Only the last one has a revision, which is for its header."""
        read, serializable = range_of(request), bool(request.get("serializable"))
        _validate(read)
        if read.count_only or not read.end:
            sink.send({"range_response": await awaited(partial(self._keys.execute, read, serializable, call))})
            return
        if not serializable:
            await self._service.confirm()
        try:
            await self._send_chunks(read, call, sink)
        except WorkEnded:
            raise RequestError(CANCELED) from None

    async def _send_chunks(self, read: Range, call: Call, sink: Sink) -> None:
        store, count = self._service.machine.store, self._keys.count_records(read)
        await call.work.room_for_response(result_bytes(min(count, CHUNK_KEYS)))
        newest, kind = store.revision, SMALL if count <= SMALL_RECORDS else LARGE
        read = read if read.revision > 0 else read._replace(revision=newest)
        chunks = RangeChunks(read)
        while not chunks.has_ended:
            await sink.drained()
            begun = self._keys.read_now(read, call)  # only for its checks of the user and the revision
            if isinstance(begun, RequestError):
                raise begun
            begun.rest = None
            chunk = RangeResult(0, [], 0, False, read.keys_only)
            steps = chunks.fill(chunk, store.keys)
            await awaited(partial(self._service.read_in_steps, call.work, read.revision, steps, kind=kind))
            chunk.revision = newest if chunks.has_ended else 0
            sink.send({"range_response": chunk})


def _validate(read: Range) -> None:
    """etcd accepts another target without an order, and then repeats keys."""
    check(read)
    if read.sort_target != SortTarget.KEY or read.sort_order == SortOrder.DESCEND:
        raise RequestError(CUSTOM_ORDER)
    if read.min_mod_revision or read.max_mod_revision or read.min_create_revision or read.max_create_revision:
        raise RequestError(REVISION_FILTERS)
