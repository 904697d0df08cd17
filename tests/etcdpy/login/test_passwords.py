"""The work factor of bcrypt, and the limit for all waiting passwords."""

from __future__ import annotations

import asyncio
import contextlib
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from etcdpy.login.passwords import Busy, Passwords


def test_a_new_hash_has_the_configured_work_factor() -> None:
    with contextlib.closing(Passwords(4)) as passwords:
        assert asyncio.run(passwords.hash(b"secret")).startswith("$2b$04$")


def test_the_waiting_passwords_of_all_addresses_have_one_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.login.passwords.MAX_WAITING", 2)

    async def scenario(passwords: Passwords) -> None:
        checks = [passwords.is_right(b"x", None, "", f"1.1.1.{number}") for number in range(4)]
        answers = await asyncio.gather(*checks, return_exceptions=True)
        assert [type(answer) for answer in answers] == [bool, bool, bool, Busy]  # the first one does not wait

    with contextlib.closing(Passwords(4)) as passwords:
        asyncio.run(scenario(passwords))


def test_a_password_that_is_too_long_matches_no_short_one() -> None:
    async def scenario(passwords: Passwords) -> None:
        assert not await passwords.is_right(b"-" * 73, await passwords.hash(b"-"))

    with contextlib.closing(Passwords(4)) as passwords:
        asyncio.run(scenario(passwords))


@pytest.mark.parametrize("niceness", [0, 10])
def test_hashing_has_a_lower_priority_than_the_event_loop(niceness: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("bcrypt.hashpw", lambda password, salt: b"%d" % os.nice(0))

    def member() -> None:
        own = os.nice(niceness)  # only for this thread
        with contextlib.closing(Passwords(4)) as passwords:
            assert int(asyncio.run(passwords.hash(b"secret"))) >= min(own + 1, 19)

    with ThreadPoolExecutor(1) as thread:
        thread.submit(member).result()
