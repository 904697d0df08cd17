"""Messages to one member: when it gets pings, and what is counted."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import Mock, call

import pytest

from cluster.transport.frame import PING, encode_frame
from cluster.transport.outbound import SEND_BUFFER_BYTES, Outbound
from cluster.transport.stats import TransportStats
from tests.cluster.transport.transport_harness import append, heartbeat

BEAT = encode_frame(heartbeat(1, 2))


class Connection(asyncio.WriteTransport):
    def __init__(self) -> None:
        super().__init__()
        self.written: list[bytes] = []
        self.unsent_bytes = 0
        self.is_closed = False
        self.stats = TransportStats()
        self.outbound = Outbound(2, self.stats, lambda: None)
        self.outbound.connected(self)

    def write(self, data: Any) -> None:
        self.written.append(data)

    def is_closing(self) -> bool:
        return self.is_closed

    def get_write_buffer_size(self) -> int:
        return self.unsent_bytes

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        pass


def test_pings_fill_only_the_pauses_between_messages() -> None:
    connection = Connection()
    for is_busy in (True, True, False, False):
        if is_busy:
            connection.outbound.send([heartbeat(1, 2)], 0.0)
        connection.outbound.ping_if_silent()
    assert connection.written == [BEAT, BEAT, PING, PING]
    assert connection.stats.follower(2).sent_bytes == 2 * len(BEAT)


def test_dropped_heartbeats_are_counted_apart_from_other_messages() -> None:
    connection = Connection()
    connection.unsent_bytes = SEND_BUFFER_BYTES + 1
    connection.outbound.send([heartbeat(1, 2), append(1, 2, b"a"), append(1, 2, b"b")], 0.0)
    assert (connection.stats.heartbeats_dropped, connection.stats.follower(2).fail) == (1, 3)


def test_a_message_that_is_too_large_is_dropped_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster.transport.frame.MAX_FRAME_BYTES", 100)
    connection = Connection()
    connection.outbound.send([append(1, 2, bytes(100)), heartbeat(1, 2)], 0.0)
    assert (connection.written, connection.stats.follower(2).fail) == ([BEAT], 1)


def test_messages_for_a_connection_that_is_closing_are_dropped_and_add_up() -> None:
    connection = Connection()
    connection.is_closed = True
    for _ in range(2):
        connection.outbound.send([heartbeat(1, 2)], 0.0)
    assert (connection.written, connection.stats.heartbeats_dropped, connection.stats.follower(2).fail) == ([], 2, 2)


def test_the_rate_of_bytes_covers_all_appends_and_nothing_else() -> None:
    connection, message = Connection(), append(1, 2, b"a")
    for now in (0.0, 1.0):
        connection.outbound.send([message, message, heartbeat(1, 2)], now)
    assert connection.stats.sent.rates(1.0) == (4, 4 * len(encode_frame(message)))


def test_a_lost_connection_gets_no_pings() -> None:
    connection = Connection()
    connection.outbound.lost()
    connection.outbound.ping_if_silent()
    assert connection.written == []


@pytest.mark.parametrize(("tls", "limits"), [(None, [call(high=0)]), (object(), [])])
def test_only_a_connection_without_tls_sends_each_write_immediately(tls: object, limits: list[object]) -> None:
    transport = Mock(**{"get_extra_info.return_value": tls, "set_write_buffer_limits.return_value": None})
    Outbound(2, TransportStats(), lambda: None).connected(transport)
    assert transport.set_write_buffer_limits.call_args_list == limits
