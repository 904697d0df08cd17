"""Logins that wait for the rate limit."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest

from etcdpy.server.login.rate_limit import PER_ADDRESS, RateLimit
from etcdpy.server.login.waiting_line import MAX_WAITING_SECONDS, WaitingLine
from tests.support.simulated_time import in_simulated_time


def test_the_waiting_logins_of_all_addresses_have_one_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.server.login.waiting_line.MAX_WAITING", 5)

    async def scenario() -> None:
        line = WaitingLine(RateLimit(asyncio.get_running_loop().time))
        users = [f"u{number}" for number in range(int(PER_ADDRESS.burst) + 4)]
        logins = [line.admit(user, address) for address in ("1.1.1.1", "2.2.2.2") for user in users]
        assert sum(await asyncio.gather(*logins)) == 2 * PER_ADDRESS.burst + 5

    in_simulated_time(scenario())


def test_a_login_that_is_cancelled_does_not_block_the_line() -> None:
    async def scenario() -> None:
        line = WaitingLine(RateLimit(asyncio.get_running_loop().time))
        for number in range(int(PER_ADDRESS.burst)):
            await line.admit(f"u{number}", "1.1.1.1")
        leaving, staying = (asyncio.create_task(line.admit(user, "1.1.1.1")) for user in ("alice", "bob"))
        await asyncio.sleep(0)
        leaving.cancel()
        assert await staying

    in_simulated_time(scenario())


@pytest.mark.plain
def test_a_login_that_gets_no_attempt_is_refused_after_its_time() -> None:
    async def scenario() -> None:
        now = asyncio.get_running_loop().time
        exhausted = Mock(RateLimit, clock=now, take=lambda user, address: False, seconds_until=lambda user, address: 1)
        assert not await asyncio.wait_for(WaitingLine(exhausted).admit("alice", "1.1.1.1"), 2 * MAX_WAITING_SECONDS)
        assert 30 <= now() <= 31

    in_simulated_time(scenario())


def test_a_line_sleeps_until_the_next_attempt_is_allowed() -> None:
    async def scenario() -> None:
        limit, sleep = RateLimit(asyncio.get_running_loop().time), Mock(wraps=asyncio.sleep)
        while limit.take("alice", "1.1.1.1"):
            pass
        pause = limit.seconds_until("alice", "1.1.1.1")
        assert await WaitingLine(limit, sleep).admit("alice", "1.1.1.1")
        sleep.assert_called_once_with(pause)

    in_simulated_time(scenario())


def test_waiting_logins_are_admitted_in_their_order_and_before_new_ones() -> None:
    async def scenario() -> None:
        now = 0.0
        line, admitted = WaitingLine(RateLimit(lambda: now)), []

        async def log_in(user: str) -> None:
            await line.admit(user, "1.1.1.1")
            admitted.append(user)

        for number in range(int(PER_ADDRESS.burst)):
            await line.admit(f"u{number}", "1.1.1.1")
        waiting = asyncio.gather(log_in("first"), log_in("second"))
        await asyncio.sleep(0)
        now += 1
        await asyncio.gather(log_in("new"), waiting)
        assert admitted == ["first", "second", "new"]

    in_simulated_time(scenario())


def test_a_user_does_not_wait_for_the_limit_of_another_one() -> None:
    async def scenario() -> None:
        now = asyncio.get_running_loop().time
        line = WaitingLine(limit := RateLimit(now))
        while limit.take("alice", "1.1.1.1"):
            pass
        pause = limit.seconds_until("alice", "1.1.1.1")
        alice, bob = (asyncio.create_task(line.admit(user, "1.1.1.1")) for user in ("alice", "bob"))
        assert (await bob, now() < pause, await alice) == (True, True, True)

    in_simulated_time(scenario())
