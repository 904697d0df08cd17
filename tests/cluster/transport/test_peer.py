"""When a member is called again, and what it gets then."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from itertools import pairwise

import pytest

from cluster.transport.frame import PING, FrameReader
from cluster.transport.peer import BACKOFF_FIRST_SECONDS, BACKOFF_LAST_SECONDS, HANDSHAKE_SECONDS, PING_SECONDS
from cluster.transport.transport import Transport
from raft.messages import Entry, Message, MessageType
from tests.cluster.transport.transport_harness import Member, Scripted, heartbeat
from tests.support.simulated_time import in_simulated_time

ACCEPTED = b"HTTP/1.1 101 Switching Protocols\r\n\r\n"
LONG_SECONDS = 20.5


@contextlib.asynccontextmanager
async def calling(connect: Scripted) -> AsyncIterator[Transport]:
    """The transport of member 1, which calls member 2."""
    one = Member(1, connect=connect)
    one.transport.add_peer(2, ["http://two:1"])
    one.transport.start(one)
    try:
        yield one.transport
    finally:
        await one.transport.stop()


def test_the_pauses_between_failed_calls_grow_up_to_a_limit() -> None:
    async def test() -> None:
        async with calling(connect := Scripted()):
            await asyncio.sleep(LONG_SECONDS)
        pauses = [later - earlier for earlier, later in pairwise(connect.called_at)]
        assert pauses[0] <= 2 * BACKOFF_FIRST_SECONDS
        assert BACKOFF_LAST_SECONDS / 2 <= pauses[-1] <= BACKOFF_LAST_SECONDS

    in_simulated_time(test())


def test_after_a_stable_connection_earlier_failures_do_not_delay_the_next_call() -> None:
    async def test() -> None:
        refusals = [None] * 6
        async with calling(connect := Scripted(*refusals, ACCEPTED, ACCEPTED)):
            await asyncio.sleep(LONG_SECONDS)
            (first,) = connect.readers
            first.feed_eof()
            await asyncio.sleep(2 * BACKOFF_FIRST_SECONDS)
            assert len(connect.readers) == 2

    in_simulated_time(test())


def test_a_removed_member_is_neither_called_nor_in_the_statistics() -> None:
    async def test() -> None:
        async with calling(connect := Scripted()) as transport:
            transport.send([heartbeat(1, 2)])
            await asyncio.sleep(BACKOFF_LAST_SECONDS)
            transport.remove_peer(2)
            connect.called_at.clear()
            await asyncio.sleep(LONG_SECONDS)
            assert connect.called_at == []
            assert 2 not in transport.stats.followers

    in_simulated_time(test())


def test_a_waiting_proposal_is_sent_only_on_the_next_connection() -> None:
    """The leader would apply a second copy, too."""
    proposals = [Message(MessageType.PROP, 2, 1, entries=(Entry(0, 0, data=data),)) for data in (b"a", b"b")]

    async def test() -> None:
        async with calling(connect := Scripted(ACCEPTED, ACCEPTED)) as transport:
            for proposal in proposals:
                transport.send([proposal])
                await asyncio.sleep(BACKOFF_LAST_SECONDS / 2)
                written = b"".join(call.args[0] for call in connect.writers[-1].transport.write.call_args_list)
                assert FrameReader().feed(written) == [proposal]
                connect.readers[-1].feed_eof()
                await asyncio.sleep(BACKOFF_FIRST_SECONDS / 4)

    in_simulated_time(test())


def test_a_connection_that_ends_at_once_counts_as_a_failed_call() -> None:
    async def test() -> None:
        async with calling(connect := Scripted(*[ACCEPTED] * 100)):
            for _ in range(50):
                await asyncio.sleep(2 * BACKOFF_FIRST_SECONDS)
                connect.readers[-1].feed_eof()
        assert len(connect.called_at) < 15

    in_simulated_time(test())


def test_a_call_without_an_answer_is_repeated() -> None:
    async def test() -> None:
        async with calling(Scripted(b"", ACCEPTED)) as transport:
            await asyncio.sleep(HANDSHAKE_SECONDS + BACKOFF_LAST_SECONDS)
            assert transport.active_since(2) is not None

    in_simulated_time(test())


def test_new_urls_are_called_without_a_pause() -> None:
    async def test() -> None:
        async with calling(connect := Scripted()) as transport:
            await asyncio.sleep(LONG_SECONDS)
            connect.called_at.clear()
            transport.add_peer(2, ["http://moved:1", "http://moved:2"])
            await asyncio.sleep(BACKOFF_FIRST_SECONDS / 100)
            assert len(connect.called_at) == 2

    in_simulated_time(test())


def test_each_outage_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        async with calling(connect := Scripted(None, None, ACCEPTED)) as transport:
            await asyncio.sleep(LONG_SECONDS)
            connect.readers[0].feed_eof()
            await asyncio.sleep(LONG_SECONDS)
            assert transport.active_since(2) is None

    in_simulated_time(test())
    assert [record.msg for record in caplog.records] == ["peer unreachable", "peer lost", "peer unreachable"]


def test_an_idle_connection_gets_pings_and_its_end_is_reported() -> None:
    async def test() -> None:
        one = Member(1, connect=(connect := Scripted(ACCEPTED)))
        one.transport.add_peer(2, ["http://two:1"])
        one.transport.start(one)
        await asyncio.sleep(3.5 * PING_SECONDS)
        assert [call.args[0] for call in connect.writers[0].transport.write.call_args_list] == [PING] * 3
        connect.readers[0].feed_eof()
        await asyncio.sleep(PING_SECONDS)
        assert one.unreachable == [2]
        assert connect.writers[0].transport.abort.called
        await one.transport.stop()

    in_simulated_time(test())


def test_a_member_that_is_added_again_keeps_its_connection() -> None:
    """Each change of the membership adds all members again."""

    async def test() -> None:
        async with calling(connect := Scripted(ACCEPTED, ACCEPTED)) as transport:
            transport.add_peer(2, ["http://two:1"])
            await asyncio.sleep(LONG_SECONDS)
            assert len(connect.called_at) == 1

    in_simulated_time(test())


def test_a_connection_that_the_kernel_has_given_up_is_opened_again() -> None:
    async def test() -> None:
        async with calling(connect := Scripted(ACCEPTED, ACCEPTED)):
            await asyncio.sleep(LONG_SECONDS)
            connect.readers[0].set_exception(TimeoutError(110, "Connection timed out"))
            await asyncio.sleep(BACKOFF_LAST_SECONDS)
            assert len(connect.readers) == 2

    in_simulated_time(test())


def test_unchanged_urls_do_not_shorten_the_pause() -> None:
    async def test() -> None:
        async with calling(connect := Scripted()) as transport:
            await asyncio.sleep(BACKOFF_FIRST_SECONDS / 100)
            transport.add_peer(2, ["http://two:1"])
            await asyncio.sleep(BACKOFF_FIRST_SECONDS / 100)
            assert len(connect.called_at) == 1

    in_simulated_time(test())


def test_a_stop_sends_the_remaining_data_before_it_ends_the_connection() -> None:
    async def test() -> None:
        async with calling(connect := Scripted(ACCEPTED)):
            await asyncio.sleep(BACKOFF_FIRST_SECONDS)
        assert [call[0] for call in connect.writers[0].mock_calls[-3:]] == ["close", "wait_closed", "transport.abort"]

    in_simulated_time(test())
