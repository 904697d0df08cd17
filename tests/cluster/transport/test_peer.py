"""When a member is called again, and what it gets then."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from itertools import pairwise

from cluster.transport.frame import FrameReader
from cluster.transport.peer import BACKOFF_FIRST_SECONDS, BACKOFF_LAST_SECONDS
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
