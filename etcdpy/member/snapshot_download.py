"""`POST /snapshot`: sends the whole state to a client, as the content of a snapshot file.

A forked child process encodes the state into a pipe, and this process passes it on. So there is no file on the server,
and this also works with a full disk. While a client reads slowly, the child waits, and the kernel keeps a copy of each
page that changes in the meantime. So there is only one child at a time, and slow clients are disconnected.

The method is POST because browsers always send `Origin` with it, and the request can be refused (decision 4).
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from typing import Final

from cluster.codec import pack_value
from cluster.errors import ClusterError
from cluster.forked import ChildFailed, run_in_child, with_pauses
from cluster.state_machine import StateMachine
from cluster.storage.snapshot_format import encoded
from etcdpy.cluster_service import ClusterService
from etcdpy.http.request import Request
from etcdpy.http.responses import Headers, Response, http_error
from etcdpy.http.stream import Client
from etcdpy.http.wire import Framing, chunk, last_chunk
from etcdpy.member.snapshot_access import SnapshotAccess
from raft.messages import ConfState, Snapshot

log = logging.getLogger(__name__)

PAUSE_FACTOR: Final = 1.0
"""The child pauses as long as it works. It also has the lowest priority."""

READ_BYTES: Final = 256 << 10
SLOWEST_BYTES_PER_SECOND: Final = 256 << 10
STALL_SECONDS: Final = 30.0
"""A client may read slower than `SLOWEST_BYTES_PER_SECOND` for this long."""


class SnapshotDownload:
    def __init__(self, cluster: ClusterService, machine: StateMachine, access: SnapshotAccess) -> None:
        self._access = access
        self._cluster = cluster
        self._machine = machine
        self._turn = asyncio.Lock()

    async def handle(self, request: Request) -> Response | SnapshotStream:
        """First waits until this member has all changes that were acknowledged before the request."""
        try:
            await self._cluster.check_linearizable()
        except ClusterError as failure:
            return http_error(503, str(failure))
        if not await self._access.allows(request.credentials):
            return http_error(401, "Insufficient credentials: log in as a user of the v3 API with the role root")
        return SnapshotStream(self._encode, self._turn, request.address)

    def _encode(self) -> Iterable[bytes]:
        """The content of a snapshot file with the present state."""
        node = self._cluster.node
        learners = tuple(member.id for member in node.membership.members if member.is_learner)
        snapshot = Snapshot(node.status.applied_index, node.term, ConfState(node.membership.voters, learners))
        return encoded(snapshot, pack_value([node.membership.pack(), node.now_ns()]), self._machine.dump())


class SnapshotStream:
    headers: Headers = "Content-Type: application/octet-stream\r\n"

    def __init__(self, encode: Callable[[], Iterable[bytes]], turn: asyncio.Lock, address: str) -> None:
        self._encode = encode
        self._turn = turn
        self._address = address

    async def send(self, client: Client, framing: Framing) -> bool:
        try:
            async with self._turn, _output_of_child(self._encode) as pieces:
                sent = await _pass_on(pieces, client, framing)
        except ChildFailed as failure:  # not enough memory, most likely
            log.warning("snapshot for a client failed", extra={"fields": {"reason": str(failure)}})
            return False
        client.write(last_chunk(framing))
        log.info("snapshot sent to a client", extra={"fields": {"address": self._address, "bytes": sent}})
        return True


@asynccontextmanager
async def _output_of_child(encode: Callable[[], Iterable[bytes]]) -> AsyncIterator[asyncio.StreamReader]:
    """Starts a child process that encodes the present state, and yields its output. Raises ChildFailed at the end if
    the child has failed. Kills the child if the block raises an exception."""
    source, sink = os.pipe()
    pieces = asyncio.StreamReader(READ_BYTES)
    pipe, _ = await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(pieces), os.fdopen(source, "rb", buffering=0)
    )

    def write() -> None:
        with open(sink, "wb") as output:
            output.writelines(with_pauses(encode(), PAUSE_FACTOR))

    try:
        child = asyncio.create_task(run_in_child(write, sink))
    except OSError as failure:
        pipe.close()
        raise ChildFailed(failure.errno or 1) from None
    finally:
        os.close(sink)
    try:
        yield pieces
        await child
    finally:
        pipe.close()
        child.cancel()
        await asyncio.gather(child, return_exceptions=True)


async def _pass_on(pieces: asyncio.StreamReader, client: Client, framing: Framing) -> int:
    """Returns the number of bytes. Raises ConnectionError if the client has gone or is too slow."""
    clock = asyncio.get_running_loop().time
    sent, timeout = 0, STALL_SECONDS
    while piece := await pieces.read(READ_BYTES):
        client.write(chunk(piece, framing))
        sent += len(piece)
        begun = clock()
        try:
            async with asyncio.timeout(timeout):
                await client.drained()
        except TimeoutError:
            raise ConnectionAbortedError("client reads too slowly") from None
        timeout = min(timeout - (clock() - begun) + len(piece) / SLOWEST_BYTES_PER_SECOND, STALL_SECONDS)
    return sent
