"""The method Maintenance.Snapshot: sends the file that `etcdctl snapshot save` stores."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from typing import Final, TypeAlias

from cluster.forked import ChildFailed
from etcdpy.v3.errors import UNAVAILABLE, UNIMPLEMENTED, ErrorKind, RequestError
from etcdpy.v3.rpc.access import Access
from etcdpy.v3.rpc.call import Call, Sink
from etcdpy.v3.rpc.methods import Who
from etcdpy.v3.schema.kinds import Fields

log = logging.getLogger(__name__)

SnapshotSource: TypeAlias = Callable[[], AsyncGenerator[bytes, None]]
"""Yields the whole file, with its checksum."""

BLOB_BYTES: Final = 32 << 10
SLOWEST_BYTES_PER_SECOND: Final = 256 << 10
STALL_SECONDS: Final = 30.0
"""A client may read slower than `SLOWEST_BYTES_PER_SECOND` for this long. Meanwhile, the member keeps a copy of each
page of memory that changes, and other snapshots wait."""


class Snapshots:
    def __init__(self, source: SnapshotSource | None, access: Access) -> None:
        self._source = source
        self._access = access

    async def send(self, request: Fields, call: Call, sink: Sink) -> None:
        if self._source is None:
            raise RequestError(ErrorKind(UNIMPLEMENTED, "etcdserver: this member makes no snapshots for clients"))
        try:
            async with aclosing(self._source()) as pieces:
                sent = await self._pass_on(pieces, call, sink)
        except (ChildFailed, OSError) as failure:
            reason = "the client reads too slowly" if isinstance(failure, TimeoutError) else str(failure)
            log.warning("snapshot for a client failed", extra={"fields": {"reason": reason}})
            raise RequestError(ErrorKind(UNAVAILABLE, f"etcdserver: snapshot failed: {reason}")) from None
        log.info("snapshot sent to a client", extra={"fields": {"address": call.address, "bytes": sent}})

    async def _pass_on(self, pieces: AsyncGenerator[bytes, None], call: Call, sink: Sink) -> int:
        clock = asyncio.get_running_loop().time
        sent, timeout = 0, STALL_SECONDS
        async for piece in pieces:
            if not sent:  # the state may be newer than the admission, because a snapshot waits for its turn
                self._access.authorize(Who.MAINTAINERS, await self._access.verified(call))
            for place in range(0, len(piece), BLOB_BYTES):
                sink.send({"blob": piece[place : place + BLOB_BYTES]})
            sent += len(piece)
            begun = clock()
            async with asyncio.timeout(timeout):
                await sink.drained()
            timeout = min(timeout - (clock() - begun) + len(piece) / SLOWEST_BYTES_PER_SECOND, STALL_SECONDS)
        return sent
