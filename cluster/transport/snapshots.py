"""Sends and receives snapshots, each in its own HTTP request, so that they don't delay heartbeats.

    POST /raft/snapshot   Expect: 100-continue, Content-Length
    body = the SNAP message as a frame | the file | CRC-32 of the file (u32, big-endian)

The receiver answers 100 when it is ready, and 200 when the whole file is checked and on its disk. Only then does it
pass the SNAP message to raft. The data is written in pieces as it arrives, so a wrong length does not fill the memory.
Each piece has a time limit, but the whole snapshot has none.

The methods of `SnapshotFiles` and `SnapshotWriter` may block, so they run in worker threads.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import BinaryIO, ParamSpec, Protocol, TypeVar

from zlib_ng.zlib_ng import crc32

from cluster.storage.disk import NO_SPACE_ERRORS
from cluster.storage.failures import DataCorrupt
from cluster.transport.dial import Connection, DialError, Dialler, describe, read_head
from cluster.transport.frame import LENGTH_BYTES, FrameError, decode_message, encode_frame
from cluster.transport.handshake import SNAPSHOT_PATH, Identity, request_headers
from raft.messages import Message, MessageType, Snapshot

PIECE_BYTES = 256 << 10
PIECE_SECONDS = 30.0
CONTESTED_SECONDS = 2.0  # for a piece, while another transfer waits
ANSWER_SECONDS = 120.0  # the receiver checks the file and calls fsync
CONNECT_SECONDS = 5.0
ROOM_SECONDS = 3.0  # below CONNECT_SECONDS, so that the sender learns the reason
ROOM_POLL_SECONDS = 0.1
MAX_MESSAGE_BYTES = 64 << 10
CHECKSUM_BYTES = 4

P = ParamSpec("P")
T = TypeVar("T")


class SnapshotWriter(Protocol):
    """A new snapshot file, which has a temporary name until `commit`."""

    def write(self, piece: bytes, /) -> object: ...

    def commit(self) -> object:
        """Checks the content, calls fsync, and renames the file. Raises ValueError for an invalid snapshot, OSError."""

    def abort(self) -> object:
        """Deletes the temporary file. Does nothing after `commit`."""


class SnapshotFiles(Protocol):
    """The snapshot directory."""

    def open(self, snapshot: Snapshot, /) -> BinaryIO:
        """Opens the snapshot's file for reading. It stays readable even if it is deleted. Raises OSError."""

    def begin(self, snapshot: Snapshot, /) -> SnapshotWriter:
        """Creates a file for the snapshot. Raises OSError."""


class SnapshotRoom(Protocol):
    """The owner of the disk's space."""

    def admit_snapshot(self, size: int) -> int:
        """Returns the bytes that are missing for it, and tries to free them. After 0, `snapshot_ended` must follow."""

    def snapshot_ended(self, *, lacked_space: bool) -> None: ...


class SnapshotError(Exception):
    """The snapshot could not be transferred."""


class ByteReader(Protocol):
    async def readexactly(self, n: int, /) -> bytes:
        """Raises asyncio.IncompleteReadError when the body ends early."""


class ContestedBody:
    """The body of the transfer that is being received. Its connection may be dead without having been closed, so it
    gets less time when another transfer waits. Only the time in which it waits for data counts."""

    def __init__(self, body: ByteReader) -> None:
        self._body = body
        self._limit: asyncio.Timeout | None = None

    def contest(self) -> None:
        """Limits the time for the present piece. A sender that waits asks again at each heartbeat."""
        if self._limit is not None and self._limit.when() is None:
            self._limit.reschedule(asyncio.get_running_loop().time() + CONTESTED_SECONDS)

    async def readexactly(self, n: int, /) -> bytes:
        """Also raises SnapshotError."""
        try:
            async with asyncio.timeout(None) as self._limit:
                return await self._body.readexactly(n)
        except TimeoutError:
            raise SnapshotError("no data, and another snapshot waits") from None
        finally:
            self._limit = None


async def send_snapshot(
    message: Message,
    urls: Sequence[str],
    identity: Identity,
    files: SnapshotFiles,
    dialler: Dialler,
) -> None:
    """Sends the snapshot, and returns when it is on the receiver's disk. Raises SnapshotError."""
    assert message.snapshot is not None
    try:
        with await _opened(partial(files.open, message.snapshot), lambda opened: opened.close()) as file:
            size = await _in_thread(file.seek, 0, 2)
            await _in_thread(file.seek, 0)
            connection = await _connect(message, size, urls, identity, dialler)
            try:
                await _send_body(connection, message, file, size)
            finally:
                connection.abort()
    except (OSError, DialError) as error:
        raise SnapshotError(describe(error)) from error


async def _connect(
    message: Message, size: int, urls: Sequence[str], identity: Identity, dialler: Dialler
) -> Connection:
    headers = {
        **request_headers(identity, message.to),
        "Content-Type": "application/octet-stream",
        "Content-Length": str(len(encode_frame(message)) + size + CHECKSUM_BYTES),
        "Expect": "100-continue",
    }
    failure: Exception = SnapshotError("the member has no URL")
    for url in urls:
        try:
            async with asyncio.timeout(CONNECT_SECONDS):
                return await dialler.request(url, "POST", SNAPSHOT_PATH, headers, expect=100)
        except (DialError, TimeoutError) as error:
            failure = error
    raise failure


async def _send_body(connection: Connection, message: Message, file: BinaryIO, size: int) -> None:
    reader, writer = connection
    writer.write(encode_frame(message))
    checksum = 0
    while size:
        piece = await _in_thread(file.read, min(size, PIECE_BYTES))
        if not piece:
            raise SnapshotError("snapshot file is shorter than before")
        size -= len(piece)
        checksum = crc32(piece, checksum)
        writer.write(piece)
        async with asyncio.timeout(PIECE_SECONDS):
            await writer.drain()
    writer.write(checksum.to_bytes(CHECKSUM_BYTES, "big"))
    async with asyncio.timeout(ANSWER_SECONDS):
        status, reason = await read_head(reader)
    if status != 200:
        raise DialError(f"{status} {reason}", status)


async def with_room(room: SnapshotRoom | None, size: int, receive: Callable[[], Awaitable[Message]]) -> Message:
    """Calls `receive` only if the snapshot fits. The wait gives the member time to delete old files, and slows down the
    sender, which retries at its next heartbeat. Raises SnapshotError."""
    if room is None:
        return await receive()
    now = asyncio.get_running_loop().time
    deadline, lacked_space = now() + ROOM_SECONDS, False
    while missing := room.admit_snapshot(size):
        if now() >= deadline:
            raise SnapshotError(f"no space left on device: {missing} bytes are missing for a snapshot of {size} bytes")
        await asyncio.sleep(ROOM_POLL_SECONDS)
    try:
        return await receive()
    except SnapshotError as error:
        lacked_space = isinstance(error.__cause__, OSError) and error.__cause__.errno in NO_SPACE_ERRORS
        raise
    finally:
        room.snapshot_ended(lacked_space=lacked_space)


async def receive_snapshot(body: ByteReader, length: int, sender: int, member_id: int, files: SnapshotFiles) -> Message:
    """Reads a request body of `length` bytes from `sender`, and writes the file. Returns the SNAP message. Raises
    SnapshotError, and then leaves no file."""
    try:
        message, frame_bytes = await _read_message(body, sender, member_id)
        size = length - frame_bytes - CHECKSUM_BYTES
        if size < 0:
            raise SnapshotError("request body too short")
        assert message.snapshot is not None
        await _receive_file(body, size, message.snapshot, files)
    except asyncio.IncompleteReadError:
        raise SnapshotError("connection lost during the transfer") from None
    except TimeoutError:
        raise SnapshotError(f"no data for {PIECE_SECONDS:g} s") from None
    except DataCorrupt as damage:  # the transfer's own checksum was right
        raise SnapshotError(f"the sender's snapshot is damaged at offset {damage.offset}: {damage.reason}") from damage
    except (OSError, ValueError) as error:
        raise SnapshotError(describe(error)) from error
    return message


async def _read_message(body: ByteReader, sender: int, member_id: int) -> tuple[Message, int]:
    size = int.from_bytes(await _read(body, LENGTH_BYTES), "big")
    if size > MAX_MESSAGE_BYTES:
        raise FrameError("snapshot message too large")
    message = decode_message(await _read(body, size))
    if message.type != MessageType.SNAP or message.sender != sender or message.to != member_id:
        raise FrameError("not a SNAP message from this sender to this member")
    return message, LENGTH_BYTES + size


async def _receive_file(body: ByteReader, size: int, snapshot: Snapshot, files: SnapshotFiles) -> None:
    file = await _opened(partial(files.begin, snapshot), lambda begun: begun.abort())
    try:
        checksum = 0
        while size:
            piece = await _read(body, min(size, PIECE_BYTES))
            size -= len(piece)
            checksum = crc32(piece, checksum)
            await _in_thread(file.write, piece)
        if await _read(body, CHECKSUM_BYTES) != checksum.to_bytes(CHECKSUM_BYTES, "big"):
            raise SnapshotError("checksum mismatch")
        await _in_thread(file.commit)
    except BaseException:
        await _in_thread(file.abort)
        raise


async def _read(body: ByteReader, size: int) -> bytes:
    async with asyncio.timeout(PIECE_SECONDS):
        return await body.readexactly(size)


async def _in_thread(work: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
    """Runs blocking work in a worker thread. When cancelled, it waits for the end of the work first, so that two
    threads never use the same file."""
    return await _opened(partial(work, *args, **kwargs), lambda _: None)


async def _opened(opening: Callable[[], T], closing: Callable[[T], object]) -> T:
    """Runs `opening` in a worker thread, and returns its result. When cancelled, it passes the result to `closing`."""
    task = asyncio.ensure_future(asyncio.to_thread(opening))
    try:
        return await asyncio.shield(task)
    except asyncio.CancelledError:
        await asyncio.wait([task])
        if task.exception() is None:
            await asyncio.to_thread(closing, task.result())
        raise
