"""A snapshot for a client is current, and a slow client does not block the next one forever."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from itertools import repeat
from pathlib import Path
from unittest.mock import AsyncMock, Mock, call

import pytest

from cluster.codec import unpack_value
from cluster.errors import RequestTimeout
from cluster.members.membership import Member, Membership
from cluster.storage.disk import RealDisk
from cluster.storage.snapshot_format import SnapshotReader
from etcdpy.server.http.wire import Framing, last_chunk
from etcdpy.server.member.snapshot_download import SnapshotStream
from etcdpy.server.member.snapshot_stream import (
    DELIVERED_BYTES,
    GRACE_SECONDS,
    SLOWEST_BYTES_PER_SECOND,
    SnapshotSender,
)
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.process.record import DELAYS, REFUSALS
from etcdpy.server.v2.store.store import Store
from raft.messages import ConfState, Snapshot
from tests.support.http_fakes import Api, run
from tests.support.simulated_time import in_simulated_time
from tests.support.steps import new_work
from tests.support.waiting import until


async def send(client, encode, sender=None, is_allowed=True):
    sender = sender or SnapshotSender(StateMachine(Store()))
    allows = AsyncMock(return_value=is_allowed)
    stream = SnapshotStream(sender, lambda state: iter(encode()), allows, new_work(), is_current=True)
    return await stream.send(client, Framing())


def test_a_client_that_lost_its_permission_while_it_waited_gets_nothing():
    client = Mock()
    with pytest.raises(ConnectionAbortedError):
        asyncio.run(send(client, lambda: [b"state"], is_allowed=False))
    client.write.assert_not_called()


def test_a_member_without_a_majority_marks_its_snapshot_as_stale() -> None:
    """It may lack writes that were acknowledged."""

    async def scenario(api: Api) -> None:
        for api.node.failure, mark in ((None, None), (RequestTimeout(), "true")):
            answer = await api.ask("POST", "/snapshot")
            assert (answer.status, answer.header("X-Etcdpy-Stale")) == (200, mark)

    run(scenario)


async def downloads(count, pauses):
    """Whether each of `count` clients gets all. After each piece, they wait for the next of `pauses`."""
    sender = SnapshotSender(StateMachine(Store()))

    async def download():
        seconds = iter(pauses)
        client = Mock(drained=lambda: asyncio.sleep(next(seconds, 0)))
        try:
            return await send(client, lambda: [bytes(DELIVERED_BYTES)] * len(pauses), sender)
        except ConnectionAbortedError:
            return False

    return await asyncio.gather(*(download() for _ in range(count)))


PIECE_SECONDS = DELIVERED_BYTES / SLOWEST_BYTES_PER_SECOND
SLOW = [2 * PIECE_SECONDS] * 40
FAST_THEN_PAUSED = [0] * 4 * int(GRACE_SECONDS / PIECE_SECONDS) + [1.5 * GRACE_SECONDS]


@pytest.mark.parametrize("pauses", [SLOW, FAST_THEN_PAUSED, [200] * 3], ids=["slow", "paused", "crawling"])
def test_a_slow_client_is_disconnected_only_if_another_waits(pauses):
    refusals = REFUSALS["stalled"]
    assert in_simulated_time(downloads(4, pauses)) == [True] * 4
    complete = in_simulated_time(downloads(5, pauses))
    assert complete[-1]
    assert 0 < complete.count(False) == REFUSALS["stalled"] - refusals


def test_clients_that_keep_up_are_not_disconnected_for_others():
    assert in_simulated_time(downloads(5, [PIECE_SECONDS] * 40)) == [True] * 5


def test_a_client_that_has_stopped_reading_is_disconnected():
    assert in_simulated_time(downloads(1, [3600])) == [False]


def test_a_new_client_does_not_wait_for_those_that_have_paused_for_long():
    async def scenario():
        sender, paused = SnapshotSender(StateMachine(Store())), Mock(drained=asyncio.Event().wait)
        others = asyncio.gather(*(send(paused, lambda: [b"state"], sender) for _ in range(4)), return_exceptions=True)
        await asyncio.sleep(2 * GRACE_SECONDS)
        assert not others.done()
        assert await asyncio.wait_for(send(Mock(drained=AsyncMock()), lambda: [b"state"], sender), 1)
        await others

    in_simulated_time(scenario())


def test_a_snapshot_that_fails_does_not_look_complete() -> None:
    def encode() -> Iterator[bytes]:
        yield b"the beginning"
        raise MemoryError

    client = Mock(drained=lambda: asyncio.sleep(0))
    with pytest.raises(MemoryError):
        asyncio.run(send(client, encode))
    assert call(last_chunk(Framing())) not in client.write.call_args_list


def test_four_downloads_run_at_once_and_the_fifth_waits() -> None:
    """Each frozen state may keep as much memory as the stores have."""

    async def scenario() -> None:
        sender, reads = SnapshotSender(StateMachine(Store())), asyncio.Event()
        client, delays = Mock(drained=reads.wait), DELAYS["memory"]
        downloads = asyncio.gather(*(send(client, lambda: [b"state"], sender) for _ in range(5)))
        await asyncio.sleep(1)
        assert client.write.call_args_list == [call(b"5\r\nstate\r\n")] * 4
        assert DELAYS["memory"] == delays + 1
        reads.set()
        assert await downloads == [True] * 5

    in_simulated_time(scenario())


def test_a_snapshot_has_the_applied_index_the_members_and_the_time(tmp_path: Path) -> None:
    async def scenario(api: Api) -> None:
        node = api.node
        node.membership = Membership(1, [Member(1, "", ()), Member(2, "", (), is_learner=True)])
        node.status = node.status._replace(term=3, raft_index=9, applied_index=6)
        (tmp_path / "saved").write_bytes((await api.ask("POST", "/snapshot")).body)
        reader = SnapshotReader(RealDisk(), str(tmp_path / "saved"))
        assert b"".join(reader.pieces()) == b"".join(node.state.dump_backup())
        assert reader.snapshot == Snapshot(6, 3, ConfState((1,), (2,)))
        assert unpack_value(reader.header)[1] == node.time_ns

    run(scenario)


def test_a_client_that_disconnects_no_longer_holds_back_compaction() -> None:
    machine = StateMachine(Store())

    async def scenario() -> None:
        sending = asyncio.create_task(send(Mock(), lambda: repeat(b""), SnapshotSender(machine)))
        await until(lambda: not machine.v3.store.may_trim(2), "a frozen state")
        sending.cancel()
        await until(sending.done, "the end of the download")
        assert machine.v3.store.may_trim(2)

    asyncio.run(scenario())
