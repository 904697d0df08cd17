from __future__ import annotations

import asyncio
import os
import threading
import zlib
from pathlib import Path
from typing import BinaryIO
from unittest.mock import AsyncMock, Mock

import pytest

from cluster.transport import dial, snapshots
from cluster.transport.frame import encode_frame
from cluster.transport.handshake import SNAPSHOT_PATH, Identity, request_headers
from raft.messages import Message, Snapshot
from tests.cluster.transport.transport_harness import (
    CLUSTER,
    LOOPS,
    Cluster,
    Member,
    MemoryFiles,
    MemoryWriter,
    answer,
    heartbeat,
    run_on,
    serve,
    snap,
    snapshot_at,
    stop_reading,
    talk,
    until_closed,
)
from tests.support.waiting import until

pytestmark = pytest.mark.parametrize("loop", LOOPS)


def post(body_length: int, cluster_id: int = CLUSTER, sender: int = 1, to: int = 2) -> bytes:
    headers = {
        "Host": "peer",
        **request_headers(Identity(cluster_id, sender, "0.0.0"), to),
        "Expect": "100-continue",
        "Content-Length": str(body_length),
    }
    lines = [f"POST {SNAPSHOT_PATH} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
    return "\r\n".join([*lines, "", ""]).encode()


def body(message: Message, content: bytes) -> bytes:
    return encode_frame(message) + content + zlib.crc32(content).to_bytes(4, "big")


@pytest.mark.parametrize("size", [0, 1, snapshots.PIECE_BYTES, 3 * snapshots.PIECE_BYTES + 17, 20 << 20])
def test_a_snapshot_is_complete_before_its_message_arrives(loop: str, size: int) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)) as cluster:
            await cluster.connected()
            message = snap(1, 2)
            one.files.files[snapshot_at()] = content = os.urandom(size)
            one.transport.send([message, heartbeat(1, 2)])
            await until(lambda: one.snapshots_sent)
            assert one.snapshots_sent == [(2, True)]
            assert two.received[-1:] == [message]
            assert two.files.files[snapshot_at()] == content
            assert two.files.unfinished == 0

    run_on(loop, test)


def test_heartbeats_do_not_wait_for_a_snapshot(loop: str, tmp_path: Path) -> None:
    path = tmp_path / "snap"
    path.write_bytes(os.urandom(5 << 20))
    gate = threading.Event()

    class Files(MemoryFiles):
        def open(self, snapshot: Snapshot, /) -> BinaryIO:
            return path.open("rb")

        def begin(self, snapshot: Snapshot, /) -> MemoryWriter:
            assert gate.wait(10)
            return super().begin(snapshot)

    async def test() -> None:
        async with Cluster(one := Member(1, files=Files()), two := Member(2, files=Files())) as cluster:
            await cluster.connected()
            one.transport.send([snap(1, 2)])
            await until(lambda: two.transport._receiving is not None)
            one.transport.send([heartbeat(1, 2)])
            await until(lambda: two.received == [heartbeat(1, 2)])
            assert one.snapshots_sent == []
            gate.set()
            await until(lambda: one.snapshots_sent == [(2, True)])
            assert two.files.files[snapshot_at()] == path.read_bytes()

    run_on(loop, test)


def test_a_second_snapshot_to_the_same_member_is_ignored(loop: str) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)) as cluster:
            await cluster.connected()
            first, second = snap(1, 2, 100), snap(1, 2, 200)
            one.files.files = {snapshot_at(100): bytes(1 << 20), snapshot_at(200): b"2"}
            one.transport.send([first])
            one.transport.send([second])
            await until(lambda: one.snapshots_sent)
            one.transport.send([second])
            await until(lambda: len(one.snapshots_sent) == 2)
            assert one.snapshots_sent == [(2, True), (2, True)]
            assert two.received == [first, second]

    run_on(loop, test)


def test_only_one_snapshot_is_received_at_a_time(loop: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots, "CONTESTED_SECONDS", 60)

    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)):
            two.transport.add_peer(3, ["http://127.0.0.1:9"])
            whole = body(snap(3, 2), b"content")
            reader, writer = await talk(two.port, post(len(whole), sender=3))
            await reader.readuntil(b"100 Continue\r\n\r\n")
            one.files.files[snapshot_at()] = b"other"
            one.transport.send([snap(1, 2)])
            await until(lambda: one.snapshots_sent == [(2, False)])
            writer.write(whole)
            assert (await until_closed(reader, writer)).startswith(b"HTTP/1.1 200 ")
            assert two.received == [snap(3, 2)]
            one.transport.send([snap(1, 2)])
            await until(lambda: len(two.received) == 2)

    run_on(loop, test)


@pytest.mark.parametrize("stalled_sender", [1, 3])
@pytest.mark.parametrize("cut", [0, 2000])
def test_a_stalled_snapshot_gives_way_to_the_next_one(
    loop: str, stalled_sender: int, cut: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshots, "CONTESTED_SECONDS", 0.05)

    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)):
            two.transport.add_peer(3, ["http://127.0.0.1:9"])
            whole = body(snap(stalled_sender, 2), bytes(5000))
            reader, writer = await talk(two.port, post(len(whole), sender=stalled_sender))
            await reader.readuntil(b"100 Continue\r\n\r\n")
            writer.write(whole[:cut])
            one.files.files[snapshot_at()] = b"other"
            await until(lambda: one.transport.send([snap(1, 2)]) or two.received)  # as raft does, at each heartbeat
            assert (await until_closed(reader, writer)).startswith(b"HTTP/1.1 400 no data, and another snapshot waits")
            assert two.files.files == {snapshot_at(): b"other"}
            await until(lambda: two.files.unfinished == 0)

    run_on(loop, test)


def test_a_transfer_has_its_full_time_again_when_no_other_one_waits(loop: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots, "CONTESTED_SECONDS", 60)

    async def test() -> None:
        source = asyncio.StreamReader()
        contested = snapshots.ContestedBody(source)
        first = asyncio.ensure_future(contested.readexactly(1))
        await until(lambda: contested._limit)
        contested.contest()
        source.feed_data(b"a")
        assert await first == b"a"
        second = asyncio.ensure_future(contested.readexactly(1))
        await until(lambda: contested._limit)
        assert contested._limit.when() is None
        source.feed_data(b"b")
        assert await second == b"b"

    run_on(loop, test)


def test_a_snapshot_that_cannot_be_opened_or_delivered_is_reported(loop: str) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)) as cluster:
            one.transport.add_peer(3, ["http://127.0.0.1:9"])
            await cluster.connected()
            one.transport.send([snap(1, 2)])  # no such file
            await until(lambda: one.snapshots_sent == [(2, False)])
            one.files.files[snapshot_at()] = b"content"
            one.transport.send([snap(1, 3)])  # no member listens there
            await until(lambda: one.snapshots_sent[1:] == [(3, False)])
            two.files.refuse = ValueError("not a snapshot")
            one.transport.send([snap(1, 2)])  # the receiver rejects the content
            await until(lambda: one.snapshots_sent[2:] == [(2, False)])
            assert two.received == []
            assert two.files.unfinished == 0
            two.files.refuse = OSError(28, "No space left on device")
            one.transport.send([snap(1, 2)])
            await until(lambda: one.snapshots_sent[3:] == [(2, False)])
            two.files.refuse = None
            one.transport.send([snap(1, 2)])
            await until(lambda: one.snapshots_sent[4:] == [(2, True)])

    run_on(loop, test)


def test_a_file_that_becomes_shorter_during_the_transfer_is_an_error(loop: str, tmp_path: Path) -> None:
    path = tmp_path / "snap"

    class Shrinking(MemoryFiles):
        def open(self, snapshot: Snapshot, /) -> BinaryIO:
            path.write_bytes(bytes(8 << 20))
            return path.open("rb")

    class Truncating(MemoryFiles):
        def begin(self, snapshot: Snapshot, /) -> MemoryWriter:
            os.truncate(path, 1 << 20)
            return super().begin(snapshot)

    async def test() -> None:
        async with Cluster(one := Member(1, files=Shrinking()), two := Member(2, files=Truncating())) as cluster:
            await cluster.connected()
            one.transport.send([snap(1, 2)])
            await until(lambda: one.snapshots_sent == [(2, False)])
            await until(lambda: two.transport._receiving is None)
            assert two.received == []
            assert two.files.files == {}
            assert two.files.unfinished == 0

    run_on(loop, test)


GOOD = body(snap(1, 2), b"content" * 1000)


@pytest.mark.parametrize(
    "data",
    [
        GOOD[:-5] + bytes([GOOD[-5] ^ 1]) + GOOD[-4:],  # a bit of the content
        GOOD[:-1] + bytes([GOOD[-1] ^ 1]),  # a bit of the checksum
        b"\xff" * len(GOOD),
        b"\x00" * len(GOOD),
        encode_frame(snap(1, 2)),  # no room for a checksum
        body(heartbeat(1, 2), b"content"),
        body(snap(3, 2), b"content"),
        body(snap(1, 3), b"content"),
    ],
)
def test_a_damaged_snapshot_leaves_no_file(loop: str, data: bytes) -> None:
    async def test() -> None:
        async with Cluster(two := Member(2)):
            two.transport.add_peer(1, ["http://127.0.0.1:9"])
            said = await answer(two.port, post(len(data)) + data)
            assert b"HTTP/1.1 400 " in said
            assert two.received == []
            assert two.files.files == {}
            assert two.files.unfinished == 0
            assert b"HTTP/1.1 200 " in await answer(two.port, post(len(GOOD)) + GOOD)
            assert two.received == [snap(1, 2)]

    run_on(loop, test)


@pytest.mark.parametrize("cut", [2, 20, 2000, len(GOOD) - 1])
def test_an_interrupted_snapshot_leaves_no_file(loop: str, cut: int) -> None:
    async def test() -> None:
        async with Cluster(two := Member(2)):
            two.transport.add_peer(1, ["http://127.0.0.1:9"])
            reader, writer = await talk(two.port, post(len(GOOD)))
            await reader.readuntil(b"100 Continue\r\n\r\n")
            writer.write(GOOD[:cut])
            await until(lambda: two.transport._receiving)
            writer.close()
            await until(lambda: two.transport._receiving is None)
            assert two.received == []
            assert two.files.files == {}
            assert two.files.unfinished == 0
            await until_closed(reader, writer)

    run_on(loop, test)


def test_the_receiver_cancels_a_blocked_snapshot(loop: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots, "PIECE_SECONDS", 0.2)

    async def test() -> None:
        async with Cluster(two := Member(2)):
            two.transport.add_peer(1, ["http://127.0.0.1:9"])
            reader, writer = await talk(two.port, post(len(GOOD)) + GOOD[:2000])
            assert b"HTTP/1.1 400 no data for 0.2 s" in await until_closed(reader, writer)
            assert two.received == []
            assert two.files.unfinished == 0

    run_on(loop, test)


@pytest.mark.parametrize("answers", ["stops reading", "says nothing at the end", "refuses", "hangs up"])
def test_the_sender_cancels_a_transfer_to_a_blocked_receiver(
    loop: str, answers: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshots, "PIECE_SECONDS", 0.3)
    monkeypatch.setattr(snapshots, "ANSWER_SECONDS", 0.3)
    monkeypatch.setattr(dial, "DEAD_AFTER_MS", 60_000)  # so that the sender notices it, not the kernel

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        if SNAPSHOT_PATH.encode() not in head:
            return
        if answers == "refuses":
            writer.write(b"HTTP/1.1 503 busy\r\n\r\n")
            return
        writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        if answers == "stops reading":
            stop_reading(writer)
        elif answers == "hangs up":
            await reader.readexactly(100_000)
            writer.transport.abort()
        else:
            while await reader.read(1 << 20):
                pass

    async def test() -> None:
        async with serve(handle) as url, Cluster(one := Member(1)):
            one.transport.add_peer(2, [url])
            one.files.files[snapshot_at()] = bytes(20 << 20)
            one.transport.send([snap(1, 2)])
            await until(lambda: one.snapshots_sent == [(2, False)])

    run_on(loop, test)


def test_removing_a_member_or_stopping_ends_a_transfer(loop: str) -> None:
    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        stop_reading(writer)

    async def test() -> None:
        async with serve(handle) as url, Cluster(one := Member(1), two := Member(2)):
            for member_id in (3, 4):
                one.transport.add_peer(member_id, [url])
                one.files.files[snapshot_at()] = bytes(20 << 20)
                one.transport.send([snap(1, member_id)])
            reader, writer = await talk(two.port, post(len(GOOD)) + GOOD[:2000])
            await until(lambda: two.files.unfinished == 1)
            one.transport.remove_peer(3)
            await until(lambda: one.snapshots_sent == [(3, False)])
            await one.transport.stop()
            await two.transport.stop()
            assert two.files.unfinished == 0
            assert two.received == []
            await until_closed(reader, writer)

    run_on(loop, test)


@pytest.mark.parametrize(
    ("head", "status"),
    [
        (post(len(GOOD), cluster_id=7), 412),
        (post(len(GOOD), to=3), 412),
        (post(len(GOOD), sender=9), 404),
        (post(len(GOOD)).replace(b"POST", b"GET"), 400),
        (post(len(GOOD)).replace(b"Content-Length: 7", b"X-Y: 7"), 400),
        (post(len(GOOD)).replace(b"Content-Length: ", b"Content-Length: -"), 400),
    ],
)
def test_callers_that_may_not_send_snapshots(loop: str, head: bytes, status: int) -> None:
    async def test() -> None:
        async with Cluster(two := Member(2)):
            two.transport.add_peer(1, ["http://127.0.0.1:9"])
            said = await answer(two.port, head)
            assert said.split(b" ", 2)[1] == str(status).encode(), said
            assert b"100 Continue" not in said
            assert two.received == []

    run_on(loop, test)


def test_a_snapshot_goes_to_the_second_url_if_the_first_does_not_work(loop: str) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)):
            one.transport.add_peer(2, ["http://127.0.0.1:9", two.url])
            one.files.files[snapshot_at()] = b"content"
            one.transport.send([snap(1, 2)])
            assert await until(lambda: one.snapshots_sent) == [(2, True)]

    run_on(loop, test)


def test_a_message_that_is_too_large_is_refused_before_it_is_read(loop: str) -> None:
    async def test() -> None:
        data = asyncio.StreamReader()
        data.feed_data((snapshots.MAX_MESSAGE_BYTES + 1).to_bytes(4, "big"))
        data.feed_eof()
        with pytest.raises(snapshots.SnapshotError, match="too large"):
            await snapshots.receive_snapshot(data, 1 << 30, 1, 2, MemoryFiles())

    run_on(loop, test)


def test_a_snapshot_is_read_no_faster_than_it_is_sent(loop: str) -> None:
    async def test() -> None:
        files, writer = MemoryFiles(), Mock(asyncio.StreamWriter)
        files.files[snapshot_at()] = bytes(3 * snapshots.PIECE_BYTES)
        writer.drain.side_effect = ConnectionResetError
        dialler = Mock(request=AsyncMock(return_value=dial.Connection(asyncio.StreamReader(), writer)))
        with pytest.raises(snapshots.SnapshotError):
            await snapshots.send_snapshot(snap(1, 2), ["http://two:1"], Identity(CLUSTER, 1), files, dialler)
        assert sum(len(call.args[0]) for call in writer.write.call_args_list) < 2 * snapshots.PIECE_BYTES

    run_on(loop, test)


def test_a_snapshot_does_not_displace_the_messages_after_it(loop: str) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1), two := Member(2)) as cluster:
            await cluster.connected()
            one.files.files[snapshot_at()] = b"state"
            one.transport.send([snap(1, 2), heartbeat(1, 2)])
            await until(lambda: heartbeat(1, 2) in two.received)

    run_on(loop, test)


def test_a_snapshot_is_received_in_pieces_of_a_limited_size(loop: str) -> None:
    async def test() -> None:
        whole, data, files = body(snap(1, 2), bytes(snapshots.PIECE_BYTES + 1)), asyncio.StreamReader(), Mock()
        data.feed_data(whole)
        await snapshots.receive_snapshot(data, len(whole), 1, 2, files)
        assert [len(call.args[0]) for call in files.begin().write.call_args_list] == [snapshots.PIECE_BYTES, 1]

    run_on(loop, test)


@pytest.mark.parametrize(
    ("data", "reason"), [(GOOD[:-1], "connection lost"), (body(heartbeat(1, 2), b""), "not a SNAP message")]
)
def test_a_snapshot_that_is_not_received_has_a_reason(loop: str, data: bytes, reason: str) -> None:
    async def test() -> None:
        reader = asyncio.StreamReader()
        reader.feed_data(data)
        reader.feed_eof()
        with pytest.raises(snapshots.SnapshotError, match=reason):
            await snapshots.receive_snapshot(reader, len(GOOD), 1, 2, MemoryFiles())

    run_on(loop, test)


def test_a_full_disk_of_the_receiver_is_the_reason_of_a_failed_transfer(loop: str) -> None:
    async def test() -> None:
        reader, files = asyncio.StreamReader(), Mock()
        reader.feed_data(GOOD)
        files.begin().commit.side_effect = OSError("disk full")
        with pytest.raises(snapshots.SnapshotError, match="disk full"):
            await snapshots.receive_snapshot(reader, len(GOOD), 1, 2, files)

    run_on(loop, test)


def test_all_urls_are_tried_before_a_snapshot_fails(loop: str) -> None:
    async def test() -> None:
        files, urls = MemoryFiles(), ["http://silent:1", "http://down:1"]
        files.files[snapshot_at()] = b"state"
        dialler = Mock(request=AsyncMock(side_effect=[TimeoutError(), dial.DialError("connection refused")]))
        with pytest.raises(snapshots.SnapshotError, match="connection refused"):
            await snapshots.send_snapshot(snap(1, 2), urls, Identity(CLUSTER, 1), files, dialler)

    run_on(loop, test)


def test_a_transfer_that_is_cancelled_during_a_write_ends_without_a_file(loop: str) -> None:
    async def test() -> None:
        reader, files, running = asyncio.StreamReader(), Mock(), asyncio.get_running_loop()
        reader.feed_data(GOOD)
        receiving = asyncio.create_task(snapshots.receive_snapshot(reader, len(GOOD), 1, 2, files))
        cancelled = threading.Event()

        def write(piece: bytes) -> None:
            running.call_soon_threadsafe(receiving.cancel)
            running.call_soon_threadsafe(cancelled.set)
            cancelled.wait()

        files.begin().write = write
        await asyncio.wait([receiving])
        assert (receiving.cancelled(), files.begin().commit.called) == (True, False)

    run_on(loop, test)
