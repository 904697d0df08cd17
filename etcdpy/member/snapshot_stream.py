"""Sends the whole state to a client, while the member goes on working.

A forked child process encodes the state into a pipe, and this process passes it on. So there is no file on the server,
and this also works with a full disk. While a client reads slowly, the child waits, and the kernel keeps a copy of each
page that changes in the meantime. So there is only one child at a time, and slow clients are disconnected.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from typing import Final, TypeAlias

from cluster.forked import ChildFailed, run_in_child, with_pauses

log = logging.getLogger(__name__)

PAUSE_FACTOR: Final = 1.0
"""The child pauses as long as it works."""

NICENESS: Final = 3
"""A client waits for this child. With the lowest priority, it would take minutes on a busy machine."""

READ_BYTES: Final = 256 << 10
SLOWEST_BYTES_PER_SECOND: Final = 256 << 10
STALL_SECONDS: Final = 30.0
"""A client may read slower than `SLOWEST_BYTES_PER_SECOND` for this long."""

Encode: TypeAlias = Callable[[], Iterable[bytes]]
"""Runs in the child."""

Deliver: TypeAlias = Callable[[bytes], Awaitable[None]]
"""Sends a piece to the client, and returns when it can take the next one."""


class SnapshotSender:
    """A member has one, for all APIs."""

    def __init__(self) -> None:
        self._turn = asyncio.Lock()

    async def send(
        self, encode: Encode, deliver: Deliver, is_allowed: Callable[[], Awaitable[bool]], address: str
    ) -> bool:
        """Returns whether the client has got everything. A client may wait long for its turn, so `is_allowed` is asked
        directly before the fork. Raises ConnectionError if the client has gone or is too slow."""
        try:
            async with self._turn:
                if not await is_allowed():
                    return False
                async with _output_of_child(encode) as pieces:
                    sent = await _pass_on(pieces, deliver)
        except ChildFailed as failure:  # not enough memory, most likely
            log.warning("snapshot for a client failed", extra={"fields": {"reason": str(failure)}})
            return False
        log.info("snapshot sent to a client", extra={"fields": {"address": address, "bytes": sent}})
        return True


@asynccontextmanager
async def _output_of_child(encode: Encode) -> AsyncIterator[asyncio.StreamReader]:
    """Starts a child process that encodes the present state, and yields its output. Raises ChildFailed at the end if
    the child has failed. Kills the child if the block raises an exception."""
    source, sink = os.pipe()

    def write() -> None:
        with open(sink, "wb") as output:
            output.writelines(with_pauses(encode(), PAUSE_FACTOR))

    try:
        child = asyncio.create_task(run_in_child(write, sink, NICENESS))
    except OSError as failure:
        os.close(source)
        raise ChildFailed(failure.errno or 1) from None
    finally:
        os.close(sink)
    pieces = asyncio.StreamReader(READ_BYTES)
    try:
        pipe, _ = await asyncio.get_running_loop().connect_read_pipe(
            lambda: asyncio.StreamReaderProtocol(pieces), os.fdopen(source, "rb", buffering=0)
        )
        try:
            yield pieces
            await child
        finally:
            pipe.close()
    finally:
        child.cancel()
        await asyncio.gather(child, return_exceptions=True)


async def _pass_on(pieces: asyncio.StreamReader, deliver: Deliver) -> int:
    """Returns the number of bytes."""
    clock = asyncio.get_running_loop().time
    sent, timeout = 0, STALL_SECONDS
    while piece := await pieces.read(READ_BYTES):
        sent += len(piece)
        begun = clock()
        try:
            async with asyncio.timeout(timeout):
                await deliver(piece)
        except TimeoutError:
            raise ConnectionAbortedError("client reads too slowly") from None
        timeout = min(timeout - (clock() - begun) + len(piece) / SLOWEST_BYTES_PER_SECOND, STALL_SECONDS)
    return sent
