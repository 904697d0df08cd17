"""The limits for wrong passwords."""

from __future__ import annotations

import pytest

from etcdpy.server.login.rate_limit import MAX_BUCKETS, PER_USER_AND_ADDRESS, RateLimit


def use_up(limit: RateLimit) -> None:
    while limit.take("alice", "1.1.1.1"):
        pass


def test_the_next_attempt_waits_for_the_stricter_limit() -> None:
    use_up(limit := RateLimit(lambda: 0.0))
    assert limit.seconds_until("alice", "1.1.1.1") == 1 / PER_USER_AND_ADDRESS.per_second


def test_a_full_table_keeps_the_limit_of_a_recent_attacker() -> None:
    limit = RateLimit(lambda: 0.0)
    limit.take("alice", "1.1.1.1")
    for number in range(MAX_BUCKETS // 2 - 1):
        limit.take("u", str(number))
    use_up(limit)
    limit.take("u", "one more")
    assert not limit.take("alice", "1.1.1.1")


def test_a_full_table_still_limits_a_new_address() -> None:
    limit = RateLimit(lambda: 1000.0)
    for number in range(MAX_BUCKETS // 2):
        limit.take("ann", str(number))
    assert not all(limit.take("ann", "attacker") for _ in range(100))


def test_a_right_password_gives_back_one_attempt() -> None:
    use_up(limit := RateLimit(lambda: 0.0))
    limit.give_back("alice", "1.1.1.1")
    assert [limit.take("alice", "1.1.1.1") for _ in range(2)] == [True, False]


@pytest.mark.parametrize(
    ("users", "burst", "per_second"), [(["alice"] * 50, 20, 5), (["", *map(str, range(50))], 40, 10)]
)
def test_the_limits_are_those_of_the_documentation(users: list[str], burst: int, per_second: int) -> None:
    now = 0.0
    limit = RateLimit(lambda: now)
    assert sum(limit.take(user, "1.1.1.1") for user in users) == burst
    now += 1.05
    assert sum(limit.take(user, "1.1.1.1") for user in users) == per_second
