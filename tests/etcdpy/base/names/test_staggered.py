"""Both forms of connecting find the address that works."""

import asyncio
import contextlib
import gc
import socket

import psutil
import pytest
import uvloop

from etcdpy.base.names import aio, staggered
from etcdpy.base.names.resolver import Address, DnsError
from tests.support.fake_dns import SILENT, black_hole
from tests.support.waiting import until


async def connect_in_a_loop(host, port, seconds, failed=()):
    return await aio.connect(await aio.resolve(host, seconds), port, seconds, failed)


@pytest.fixture(params=[None, asyncio.run, uvloop.run], ids=["blocking", "asyncio", "uvloop"])
def reach(request, monkeypatch):
    """Returns the address that has accepted."""

    def reach(*arguments):
        with request.param(connect_in_a_loop(*arguments)) if request.param else staggered.connect(*arguments) as found:
            return found.getpeername()[0]

    monkeypatch.setattr(staggered, "DELAY_SECONDS", 0.01)
    return reach


@pytest.fixture
def port():
    with socket.create_server(("127.0.0.1", 0)) as listening:
        yield listening.getsockname()[1]


def test_addresses_that_drop_or_refuse_do_not_hide_the_last_one(reach, port, fake_dns):
    fake_dns.answers["a"] = ["127.0.0.2", "::1", "127.0.0.3", "127.0.0.4", "127.0.0.1"]
    with black_hole("127.0.0.2", port), black_hole("127.0.0.4", port):
        assert reach("a", port, 600) == "127.0.0.1"
        assert not [one for one in psutil.Process().net_connections() if one.status == psutil.CONN_SYN_SENT]


def test_the_first_address_is_preferred_unless_it_has_failed(reach, port, fake_dns, monkeypatch):
    monkeypatch.setattr(staggered, "DELAY_SECONDS", 60)
    fake_dns.answers["a"] = ["127.0.0.3", "127.0.0.2", "127.0.0.1"]
    with socket.create_server(("127.0.0.2", port)):
        assert reach("a", port, 600) == "127.0.0.2", "a refusal ends the delay"
        assert reach("a", port, 600, ["127.0.0.2"]) == "127.0.0.1"


def test_a_failure_names_dns_only_if_the_addresses_may_be_out_of_date(reach, port, fake_dns):
    fake_dns.answers["a"] = ["127.0.0.2"]
    with pytest.raises(ConnectionRefusedError):
        reach("a", port, 600)
    fake_dns.answers["a"] = SILENT
    with pytest.raises(DnsError, match=r"DNS has not answered for a, and at its last address 127\.0\.0\.2: "):
        reach("a", port, 1)


def test_connecting_has_a_timeout(reach, port):
    with black_hole("127.0.0.2", port), pytest.raises(TimeoutError):
        reach("127.0.0.2", port, 0.02)


def test_a_cancelled_attempt_closes_its_sockets(port, fake_dns):
    async def scenario():
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(connect_in_a_loop("a", port, 600), 0.05)
        await until(lambda: len(asyncio.all_tasks()) == 1, "the end of the cancelled attempt")
        return [one for one in psutil.Process().net_connections() if one.status == psutil.CONN_SYN_SENT]

    fake_dns.answers["a"] = ["127.0.0.2"]
    with black_hole("127.0.0.2", port):
        assert uvloop.run(scenario()) == []


def test_the_families_take_turns_and_every_address_gets_time():
    six = [Address(socket.AF_INET6, f"::{number}") for number in (1, 2, 3)]
    four = Address(socket.AF_INET, "10.0.0.1")
    assert staggered.in_order([*six, four]) == [six[0], four, *six[1:]]
    assert staggered.delay(six, 2) == 0.25
    assert staggered.delay(six * 10, 2) * 30 < 2


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
@pytest.mark.parametrize("last_numbers", [[2], [2, 4], [3, 2], [2, 3, 1]], ids=str)
def test_attempts_that_fail_or_lose_leave_no_garbage(run, last_numbers, port, fake_dns):
    async def scenario():
        lookup = await aio.resolve("a", 20)
        gc.collect(1)
        with contextlib.suppress(OSError):
            (await aio.connect(lookup, port, 0.05)).close()
        await until(lambda: len(asyncio.all_tasks()) == 1)
        return gc.collect(0)

    fake_dns.answers["a"] = [f"127.0.0.{number}" for number in last_numbers]
    gc.disable()
    try:
        with black_hole("127.0.0.3", port):
            assert run(scenario()) == 0
    finally:
        gc.enable()


def test_a_refusal_has_the_systems_words(reach, port, fake_dns):
    fake_dns.answers["a"] = ["127.0.0.2", "127.0.0.3"]
    with pytest.raises(ConnectionRefusedError, match=r"\] Connection refused$"):
        reach("a", port, 600)
