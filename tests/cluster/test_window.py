"""The proposal window keeps its throughput when the disks of a majority slow down."""

from unittest.mock import Mock

import pytest

from cluster.command_queue import CommandQueue
from cluster.window import MIN_BYTES, Window

MS = 1_000_000


def limit_after_slowdown(latency_ms, disk_seconds):
    """Keep the window full, first with a latency of 5 ms and then with `latency_ms`."""
    clock = Mock(return_value=MS)
    window = Window(clock, election_timeout_ns=1000 * MS)
    for number in range(20):
        is_slow = number > 0
        window.set_disk_latency(disk_seconds if is_slow else 0)
        window.add(number, window.limit + 1 if is_slow else 100, 0)
        clock.return_value += (latency_ms if is_slow else 5) * MS
        window.take_from(CommandQueue(), 0)
        window.applied(number)
    return window.limit


@pytest.mark.parametrize("disk_seconds", [0.08, 0.9])
def test_the_window_opens_while_proposals_wait_only_for_slow_disks(disk_seconds):
    assert limit_after_slowdown(int(2000 * disk_seconds), disk_seconds) > 16 * 50_000


def test_the_same_latency_with_fast_disks_is_congestion():
    assert limit_after_slowdown(160, 0) == MIN_BYTES
