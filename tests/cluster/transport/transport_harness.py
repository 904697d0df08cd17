"""Real transports on loopback ports, and raw connections for attacks."""

from __future__ import annotations

import asyncio
import contextlib
import io
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any, BinaryIO, cast
from unittest.mock import Mock

import uvloop
from aiohttp import web

from cluster.tls.contexts import Tls
from cluster.tls.listener import ListenerContext
from cluster.transport.dial import Connect, Dialler
from cluster.transport.handler import peer_handler
from cluster.transport.handshake import STREAM_PATH, UPGRADE, Identity, request_headers
from cluster.transport.transport import Transport
from raft.messages import ConfState, Entry, Message, MessageType, Snapshot
from tests.support.waiting import until

CLUSTER = 0xC1D
LOOPS = {"asyncio": asyncio.new_event_loop, "uvloop": uvloop.new_event_loop}


def run_on(kind: str, test: Callable[[], Coroutine[Any, Any, None]]) -> None:
    with asyncio.Runner(loop_factory=LOOPS[kind], debug=False) as runner:
        complaints: list[dict[str, Any]] = []
        runner.get_loop().set_exception_handler(lambda _, context: complaints.append(context))
        runner.run(asyncio.wait_for(test(), 30))
    assert complaints == []


async def turns(count: int = 20) -> None:
    """Lets the event loop run a few times, so that closed connections are noticed."""
    for _ in range(count):
        await asyncio.sleep(0.001)


def heartbeat(sender: int, to: int, commit: int = 0) -> Message:
    return Message(MessageType.HEARTBEAT, to=to, sender=sender, term=3, commit=commit)


def append(sender: int, to: int, data: bytes, index: int = 10) -> Message:
    return Message(MessageType.APP, to, sender, 3, 3, index, (Entry(3, index + 1, 0, data),), index)


def snapshot_at(index: int = 100) -> Snapshot:
    return Snapshot(index, 2, ConfState((1, 2), ()))


def snap(sender: int, to: int, index: int = 100) -> Message:
    return Message(MessageType.SNAP, to, sender, 3, snapshot=snapshot_at(index))


class MemoryFiles:
    """A snapshot directory in memory; `begin` fails when `broken` is set."""

    def __init__(self) -> None:
        self.files: dict[Snapshot, bytes] = {}
        self.unfinished = 0
        self.refuse: Exception | None = None

    def open(self, snapshot: Snapshot, /) -> BinaryIO:
        if snapshot not in self.files:
            raise FileNotFoundError(2, "No such file")
        return io.BytesIO(self.files[snapshot])

    def begin(self, snapshot: Snapshot, /) -> MemoryWriter:
        self.unfinished += 1
        return MemoryWriter(self, snapshot)


class MemoryWriter:
    def __init__(self, files: MemoryFiles, snapshot: Snapshot) -> None:
        self.files, self.snapshot, self.content = files, snapshot, bytearray()

    def write(self, piece: bytes, /) -> None:
        self.content += piece

    def commit(self) -> None:
        if self.files.refuse is not None:
            raise self.files.refuse
        self.files.files[self.snapshot] = bytes(self.content)
        self.files.unfinished -= 1

    def abort(self) -> None:
        self.files.unfinished -= 1


async def extra(request: web.BaseRequest) -> web.StreamResponse:
    headers = {"X-Etcd-Cluster-Id": f"{CLUSTER:x}"}
    return web.json_response([], headers=headers) if request.path == "/members" else web.Response(status=404)


class Member:
    def __init__(
        self,
        member_id: int,
        *,
        cluster_id: int = CLUSTER,
        files: MemoryFiles | None = None,
        removed: tuple[int, ...] = (),
        tls: Tls | None = None,
        listens_on_tls: bool = True,
        connect: Connect = asyncio.open_connection,
    ) -> None:
        self.received: list[Message] = []
        self.unreachable: list[int] = []
        self.snapshots_sent: list[tuple[int, bool]] = []
        self.told_removed = 0
        self.unknown_peers: list[tuple[int, Sequence[str]]] = []
        self.files = files or MemoryFiles()
        self.transport = Transport(
            Identity(cluster_id, member_id, "0.0.0"),
            dialler=Dialler(tls, connect),
            snapshots=self.files,
            random=random.Random(member_id),
        )
        for other in removed:
            self.transport.remove_peer(other)
        self.id = member_id
        self.port = 0
        self._listen_tls = tls if listens_on_tls else None

    # `TransportListener`.

    def receive(self, message: Message) -> None:
        self.received.append(message)

    def report_unreachable(self, member_id: int) -> None:
        self.unreachable.append(member_id)

    def report_snapshot(self, member_id: int, ok: bool) -> None:
        self.snapshots_sent.append((member_id, ok))

    def report_removed(self) -> None:
        self.told_removed += 1

    def report_unknown_peer(self, member_id: int, urls: Sequence[str]) -> None:
        self.unknown_peers.append((member_id, urls))

    @property
    def url(self) -> str:
        return f"{'https' if self._listen_tls else 'http'}://127.0.0.1:{self.port}"

    async def listen(self) -> None:
        self._server = web.Server(
            peer_handler(self.transport, extra), access_log=None, lingering_time=0.1, handler_cancellation=True
        )
        loop = asyncio.get_running_loop()
        protocol = self._listen_tls.guard(self._server) if self._listen_tls else self._server
        context = ListenerContext(self._listen_tls) if self._listen_tls else None
        self._listener = await loop.create_server(protocol, "127.0.0.1", self.port, ssl=context)
        self.port = self._listener.sockets[0].getsockname()[1]

    async def stop_listening(self) -> None:
        """Closes the listener and all connections that it accepted."""
        self._listener.close()
        for stream in list(self.transport._inbound.values()):
            stream.close()
        await self._server.shutdown(2)

    async def stop(self) -> None:
        await self.transport.stop()
        await self.stop_listening()

    def connected(self, member_id: int) -> bool:
        return self.transport.active_since(member_id) is not None

    def sees_inbound(self, member_id: int) -> bool:
        return member_id in self.transport._inbound

    def sends_to(self, other: Member) -> bool:
        """Whether both members know the connection from this one to `other`."""
        return self.connected(other.id) and other.sees_inbound(self.id)


class Cluster:
    """`async with Cluster(member, ...)`: all members listen, know each other and run. Everything is closed
    afterwards."""

    def __init__(self, *members: Member) -> None:
        self.members = members

    async def __aenter__(self) -> Cluster:
        for member in self.members:
            await member.listen()
        for member in self.members:
            for other in self.members:
                member.transport.add_peer(other.id, [other.url])
            member.transport.start(member)
        return self

    async def connected(self) -> None:
        for member in self.members:
            for other in self.members:
                if other is not member:
                    await until(partial(member.sends_to, other))

    async def __aexit__(self, *_: object) -> None:
        for member in self.members:
            await member.stop()
        await turns()


def stream_head(cluster_id: int, sender: int, to: int, **changes: str | None) -> bytes:
    """A stream request of a peer. `changes` replaces headers (underscores stand for dashes); None removes one."""
    headers: dict[str, str | None] = {
        "Host": "peer",
        "Connection": "Upgrade",
        "Upgrade": UPGRADE,
        **request_headers(Identity(cluster_id, sender, "0.0.0"), to),
        **{name.replace("_", "-"): value for name, value in changes.items()},
    }
    lines = [
        f"GET {STREAM_PATH} HTTP/1.1",
        *(f"{name}: {value}" for name, value in headers.items() if value is not None),
    ]
    return "\r\n".join([*lines, "", ""]).encode()


async def talk(port: int, data: bytes) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(data)
    return reader, writer


def stop_reading(writer: asyncio.StreamWriter) -> None:
    cast(asyncio.Transport, writer.transport).pause_reading()


async def until_closed(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bytes:
    """All data until the other side closes the connection."""
    said = bytearray()
    try:
        while piece := await asyncio.wait_for(reader.read(65536), 10):
            said += piece
    except ConnectionError:
        pass  # a reset closes it, too
    writer.transport.abort()
    return bytes(said)


async def answer(port: int, data: bytes) -> bytes:
    return await until_closed(*await talk(port, data))


async def shake_hands(member: Member, sender: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """An accepted raw stream that claims to come from `sender`."""
    reader, writer = await talk(member.port, stream_head(CLUSTER, sender, member.id))
    head = await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), 10)
    assert head.startswith(b"HTTP/1.1 101 "), head
    return reader, writer


@contextlib.asynccontextmanager
async def serve(
    handle: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]],
) -> AsyncIterator[str]:
    """A raw server on a peer URL. Its connections are closed at the end."""
    writers: list[asyncio.StreamWriter] = []

    async def tracked(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writers.append(writer)
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            await handle(reader, writer)

    server = await asyncio.start_server(tracked, "127.0.0.1", 0)
    try:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    finally:
        server.close()
        for writer in writers:
            writer.transport.abort()
        await asyncio.sleep(0.05)


async def accept_and_ignore(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await reader.readuntil(b"\r\n\r\n")
    writer.write(b"HTTP/1.1 101 Switching Protocols\r\n\r\n")
    stop_reading(writer)


class Scripted:
    """A `Connect` without sockets. Each call gets the next of `answers`. None refuses it, and so does their end."""

    def __init__(self, *answers: bytes | None) -> None:
        self.called_at: list[float] = []
        self.readers: list[asyncio.StreamReader] = []
        self.writers: list[Mock] = []
        self._answers = iter(answers)

    async def __call__(self, *address: Any, **options: Any) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        self.called_at.append(asyncio.get_running_loop().time())
        said = next(self._answers, None)
        if said is None:
            raise ConnectionRefusedError
        reader, writer = asyncio.StreamReader(), Mock(spec=asyncio.StreamWriter)
        writer.transport.write.return_value = None  # compiled modules check this
        reader.feed_data(said)
        self.readers.append(reader)
        self.writers.append(writer)
        return reader, writer


def response(body: bytes) -> bytes:
    return b"HTTP/1.1 200 OK\r\nX-Etcd-Cluster-Id: %x\r\nContent-Length: %d\r\n\r\n%b" % (CLUSTER, len(body), body)
