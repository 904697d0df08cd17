"""The method Maintenance.Snapshot: sends the file that `etcdctl snapshot save` stores."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from typing import Final, TypeAlias

from etcdpy.base.protocol.kinds import Fields
from etcdpy.base.protocol.methods import Who
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.etcd_files.bbolt.pages import file_size
from etcdpy.server.histogram import DOWNLOAD_BUCKETS, Histogram
from etcdpy.server.login.credentials import Credentials
from etcdpy.server.process.work import Work
from etcdpy.server.v3.errors import UNAVAILABLE, UNIMPLEMENTED, ErrorKind, RequestError
from etcdpy.server.v3.rpc.access import Access, credentials_of
from etcdpy.server.v3.rpc.call import Call, Sink

SnapshotSource: TypeAlias = Callable[
    [Callable[[bytes], Awaitable[None]], Callable[[], Awaitable[bool]], Credentials, Work], Awaitable[bool]
]
"""Passes the file and its checksum to the first function, in pieces. It asks the second one directly before it takes
the state. Returns whether the file is complete, and raises ConnectionError if the client is too slow."""

BLOB_BYTES: Final = 32 << 10


class Snapshots:
    def __init__(self, source: SnapshotSource | None, access: Access, cluster: ClusterService) -> None:
        self.downloads = Histogram(DOWNLOAD_BUCKETS)
        self._cluster = cluster
        self._source = source
        self._access = access

    async def send(self, request: Fields, call: Call, sink: Sink) -> None:
        async def is_allowed() -> bool:
            self._access.authorize(Who.ROOT, call)
            return True

        if self._source is None:
            raise RequestError(ErrorKind(UNIMPLEMENTED, "etcdserver: this member makes no snapshots for clients"))
        blobs, begun = _Blobs(sink, self._cluster.etcd_version), time.monotonic()

        async def deliver(piece: bytes) -> None:
            await is_allowed()
            await blobs.add(piece)

        try:
            is_complete = await self._source(deliver, is_allowed, credentials_of(call), call.work)
        except ConnectionError as reason:
            raise RequestError(ErrorKind(UNAVAILABLE, f"etcdserver: snapshot failed: {reason}")) from None
        if not is_complete:
            raise RequestError(ErrorKind(UNAVAILABLE, "etcdserver: snapshot failed; see the member's log"))
        blobs.finish()
        self.downloads.observe(time.monotonic() - begun)


class _Blobs:
    """Cuts the file into etcd's messages. The checksum is a message of its own."""

    def __init__(self, sink: Sink, version: str) -> None:
        self._sink = sink
        self._version = version
        self._rest = b""
        self._remaining: int | None = None

    async def add(self, piece: bytes) -> None:
        self._send(self._rest + piece, BLOB_BYTES)
        await self._sink.drained()

    def finish(self) -> None:
        self._send(self._rest, 1)
        self._sink.send({"blob": self._rest, "version": self._version})

    def _send(self, data: bytes, at_least: int) -> None:
        start = 0
        while len(data) - start >= at_least and self._remaining != 0:
            remaining = file_size(data) if self._remaining is None else self._remaining
            blob = data[start : start + min(BLOB_BYTES, remaining)]
            start += len(blob)
            self._remaining = remaining - len(blob)
            self._sink.send({"remaining_bytes": self._remaining, "blob": blob, "version": self._version})
        self._rest = data[start:]
