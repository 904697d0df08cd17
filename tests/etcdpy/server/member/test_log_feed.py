"""tests/faults/test_point_in_time.py has the feed of real members."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpy.server.member.log_feed import BASE_PATH, LogFeed
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.store.store import Store


@pytest.mark.parametrize("is_revoked", [False, True])
def test_a_base_waits_for_the_end_of_an_entry_which_may_revoke_the_right(is_revoked):
    log, gate, frozen_within = Mock(), AsyncMock(), []
    log.applier.is_within_entry, gate.refusal_of_all_data.return_value = True, None

    def end_entry():
        log.applier.is_within_entry, gate.refusal_of_all_data.return_value = False, "denied" if is_revoked else None

    async def send(encode, deliver, is_allowed, address):
        if await is_allowed():
            frozen_within.append(log.applier.is_within_entry)

    async def scenario():
        machine = StateMachine(Store())
        feed = LogFeed(log, Mock(), machine, AsyncMock(), gate, Mock(send=send))
        stream = await feed.routes[BASE_PATH].handler(Mock(query=""))
        asyncio.get_running_loop().call_soon(end_entry)
        with pytest.raises(ConnectionAbortedError):  # this sender delivers nothing
            await stream.send(Mock(), Mock())

    asyncio.run(scenario())
    assert frozen_within == ([] if is_revoked else [False])
