"""An incoming connection is closed when its member has been silent for a while, and only then."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest

from cluster.transport.frame import PING
from cluster.transport.inbound import IDLE_SECONDS, InboundStream
from tests.support.simulated_time import in_simulated_time


def test_short_pauses_do_not_add_up() -> None:
    async def test() -> None:
        transport = Mock(**{"abort.return_value": None, "set_protocol.return_value": None})
        stream = InboundStream(2, 1, transport, asyncio.Protocol(), lambda *received: None)
        for _ in range(10):
            await asyncio.sleep(0.95 * IDLE_SECONDS)
            stream.data_received(PING)
        assert not transport.abort.called
        await asyncio.sleep(1.5 * IDLE_SECONDS)
        assert transport.abort.called

    in_simulated_time(test())


def test_a_connection_that_has_ended_is_not_reported_as_silent(caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        transport = Mock(**{"set_protocol.return_value": None})
        InboundStream(2, 1, transport, asyncio.Protocol(), lambda *received: None).connection_lost(None)
        await asyncio.sleep(2 * IDLE_SECONDS)

    in_simulated_time(test())
    assert caplog.messages == []


def test_a_connection_is_closed_when_the_peer_closes_its_side() -> None:
    async def test() -> None:
        transport = Mock(**{"set_protocol.return_value": None})
        assert not InboundStream(2, 1, transport, asyncio.Protocol(), lambda *received: None).eof_received()

    in_simulated_time(test())
