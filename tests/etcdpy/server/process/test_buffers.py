"""The common limit for received bytes that wait."""

from __future__ import annotations

from etcdpy.server.process.memory import UNPARSED_BYTES, Buffers
from etcdpy.server.process.record import Record

QUARTER = UNPARSED_BYTES // 4


def holder(closed):
    connection = Record()
    connection.close = lambda: closed.add(connection)
    return connection


def test_only_the_present_size_of_a_connection_counts() -> None:
    closed = set()
    connection, waiting = holder(closed), Buffers(by_age=True)
    for size in (QUARTER, 3 * QUARTER, 0, UNPARSED_BYTES):
        waiting.update(connection, size)
    assert connection not in closed


def test_the_connections_that_have_waited_longest_make_room() -> None:
    closed = set()
    waiting = Buffers(by_age=True)
    served, *others, large = connections = [holder(closed) for _ in range(5)]
    for connection in (served, *others):
        waiting.update(connection, QUARTER)
    waiting.update(served, 0)
    waiting.update(large, 3 * QUARTER)
    assert [connection in closed for connection in connections] == [False, True, True, False, False]


def test_thousands_of_small_connections_make_room_for_a_large_one() -> None:
    closed = set()
    waiting = Buffers(by_age=True)
    *small, large = (holder(closed) for _ in range(5000))
    for connection in small:
        waiting.update(connection, 1)
    waiting.update(large, UNPARSED_BYTES - 1)
    assert [connection for connection in (*small, large) if connection not in closed] == [small[-1], large]
