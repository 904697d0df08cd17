"""Connections whose clients have sent nothing yet."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock, call

import pytest

from etcdpy.server.process.descriptor_limit import DescriptorLimit
from etcdpy.server.process.silent import SILENT_SECONDS, FirstByte, SilentConnections
from tests.support.simulated_time import in_simulated_time


def test_each_silent_connection_is_closed_after_its_own_time() -> None:
    async def scenario() -> None:
        silent, now = SilentConnections(10), asyncio.get_running_loop().time
        deadlines: list[float] = []
        closed: list[float] = []
        for pause in (0.5, 2.0, 2.0):
            silent.add(object(), lambda: closed.append(now()))
            deadlines.append(now() + SILENT_SECONDS)
            await asyncio.sleep(pause * SILENT_SECONDS)
        assert closed == deadlines

    in_simulated_time(scenario())


def test_clients_that_have_left_take_no_room() -> None:
    """The health checks of load balancers only connect."""

    async def scenario() -> None:
        silent, close = SilentConnections(2), Mock()
        silent.add("still there", close)
        for _ in range(3):
            connection = FirstByte(asyncio.Protocol, silent, DescriptorLimit(100))
            connection.connection_made(Mock(get_extra_info={"socket": Mock(fileno=lambda: 5)}.get))
            connection.connection_lost(None)
        close.assert_not_called()

    in_simulated_time(scenario())


def test_the_next_protocol_gets_the_connection_with_its_first_bytes() -> None:
    async def scenario() -> None:
        protocol, transport = Mock(), Mock(get_extra_info={"socket": Mock(fileno=lambda: 5)}.get)
        connection = FirstByte(lambda: protocol, SilentConnections(2), DescriptorLimit(100))
        connection.connection_made(transport)
        connection.data_received(b"GET")
        transport.set_protocol.assert_called_once_with(protocol)
        assert protocol.mock_calls == [call.connection_made(transport), call.data_received(b"GET")]

    in_simulated_time(scenario())


def test_one_connection_more_than_the_limit_closes_the_oldest() -> None:
    async def scenario() -> None:
        silent, connections = SilentConnections(2), [Mock() for _ in range(3)]
        for connection in connections:
            silent.add(connection, connection.close)
        assert [connection.close.called for connection in connections] == [True, False, False]

    in_simulated_time(scenario())


@pytest.mark.parametrize(("descriptor", "is_refused"), [(99, False), (100, True)])
def test_a_descriptor_must_be_below_the_limit(descriptor: int, is_refused: bool) -> None:
    async def scenario() -> None:
        transport = Mock(get_extra_info={"socket": Mock(fileno=lambda: descriptor)}.get)
        FirstByte(asyncio.Protocol, SilentConnections(2), DescriptorLimit(100)).connection_made(transport)
        assert transport.abort.called == is_refused

    in_simulated_time(scenario())


def test_a_connection_that_was_accepted_just_before_the_end_is_closed_too() -> None:
    """The event loop reports it one iteration later. Its request would reach a member that has stopped."""

    async def scenario() -> None:
        silent, close = SilentConnections(2), Mock()
        silent.close_all()
        silent.add("late", close)
        close.assert_called_once_with()

    in_simulated_time(scenario())
