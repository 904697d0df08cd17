from __future__ import annotations

import pytest

from etcdpy.server.monitoring.event_loop import WINDOW_SECONDS, EventLoopLag


def test_the_longest_delay_is_shown_for_a_while(caplog: pytest.LogCaptureFixture) -> None:
    now = 100.0
    lag = EventLoopLag(0.5, lambda: now)
    for pause in (0.5, 0.5, 2.5, 0.5):
        now += pause
        lag.check()
    assert lag.seconds == 2.0
    (line,) = caplog.records
    assert vars(line)["fields"] == {"took": "2.000s", "expected": "0.25s"}

    for _ in range(int(WINDOW_SECONDS / 0.5)):
        now += 0.5
        lag.check()
    assert lag.seconds == 2.0, "a scrape every half minute sees it"
    for _ in range(int(WINDOW_SECONDS / 0.5)):
        now += 0.5
        lag.check()
    assert lag.seconds == 0.0


def test_the_time_before_the_first_check_does_not_count() -> None:
    now = 100.0
    lag = EventLoopLag(0.5, lambda: now)
    now += 10  # reads its files
    lag.check()
    assert lag.seconds == 0.0


@pytest.mark.parametrize("delays", [(2, 1), (1, 2)])
def test_of_two_delays_within_half_a_minute_the_longer_one_is_shown(delays: tuple[int, int]) -> None:
    now = 0.0
    lag = EventLoopLag(1, lambda: now)
    for delay in (*[0] * 10, delays[0], *[0] * 24, delays[1]):
        now += 1 + delay
        lag.check()
    assert lag.seconds == 2
