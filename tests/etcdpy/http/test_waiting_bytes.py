"""The common limit for received bytes that wait."""

from __future__ import annotations

from etcdpy.http.waiting_bytes import MAX_WAITING_BYTES, WaitingBytes

QUARTER = MAX_WAITING_BYTES // 4


class Connection:
    def __init__(self, waiting: WaitingBytes) -> None:
        self.waiting = waiting
        self.is_closed = False

    def force_close(self) -> None:
        assert not self.is_closed
        self.is_closed = True
        self.waiting.update(self, 0)


def test_only_the_present_size_of_a_connection_counts() -> None:
    connection = Connection(waiting := WaitingBytes())
    for size in (QUARTER, 3 * QUARTER, 0, MAX_WAITING_BYTES):
        waiting.update(connection, size)
    assert not connection.is_closed


def test_the_connections_that_have_waited_longest_make_room() -> None:
    waiting = WaitingBytes()
    served, *others, large = connections = [Connection(waiting) for _ in range(5)]
    for connection in (served, *others):
        waiting.update(connection, QUARTER)
    waiting.update(served, 0)
    waiting.update(large, 3 * QUARTER)
    assert [connection.is_closed for connection in connections] == [False, True, True, False, False]


def test_thousands_of_small_connections_make_room_for_a_large_one() -> None:
    waiting = WaitingBytes()
    *small, large = (Connection(waiting) for _ in range(5000))
    for connection in small:
        waiting.update(connection, 1)
    waiting.update(large, MAX_WAITING_BYTES - 1)
    assert [connection for connection in (*small, large) if not connection.is_closed] == [small[-1], large]
