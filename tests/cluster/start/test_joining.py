"""A joining member waits for a peer that knows it."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from typing import Any

import pytest

from cluster.members.membership import Member, Membership
from cluster.start.bootstrap import CannotJoin, member_at
from cluster.start.joining import RETRY_SECONDS, TIMEOUT_SECONDS, NoPeerAnswers, fetch_membership
from cluster.transport.dial import Dialler
from etcdpy.base.names.resolver import DnsError, look_up
from etcdpy.base.names.urls import PATIENCE_SECONDS, patiently
from tests.cluster.transport.transport_harness import Scripted, response
from tests.support.fake_dns import SILENT
from tests.support.in_process import Cluster, run
from tests.support.simulated_time import in_simulated_time


def test_a_peer_that_is_still_starting_is_asked_again(tmp_path: Path) -> None:
    refusals = [ConnectionRefusedError(), ConnectionRefusedError()]

    async def connect(*address: Any, **options: Any) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if refusals:
            raise refusals.pop()
        return await asyncio.open_connection(*address, **options)

    async def scenario(cluster: Cluster) -> None:
        [known] = cluster.leader.server.node.membership.members
        found = await fetch_membership(known.peer_urls, known.peer_urls, Dialler(connect=connect))
        assert [member.id for member in found.members] == [known.id]

    run(tmp_path, scenario, size=1)


def test_a_peer_that_does_not_know_the_new_member_yet_is_asked_again() -> None:
    old, new = b'{"id": 1, "peerURLs": ["http://old:1"]}', b'{"id": 2, "peerURLs": ["http://a:1", "http://b:1"]}'

    async def scenario() -> None:
        connect = Scripted(response(b"[%b]" % old), None, response(b"[%b, %b]" % (old, new)))
        found = await fetch_membership(["http://old:1"], ["http://b:1", "http://a:1"], Dialler(connect=connect))
        assert [member.id for member in found.members] == [1, 2]
        assert len(connect.called_at) == 4, "each answer is followed by the question for the program"

    in_simulated_time(scenario())


def test_a_peer_that_is_down_does_not_hide_the_others() -> None:
    async def scenario() -> None:
        working = Scripted(response(b'[{"id": 2, "peerURLs": ["http://a:1"]}]'))
        dialler = Dialler(connect=lambda host, port, **options: working() if host == "up" else Scripted()())
        assert (await fetch_membership(["http://down:1", "http://up:1"], ["http://a:1"], dialler)).get(2)

    in_simulated_time(scenario())


def test_silent_peers_are_asked_with_pauses_until_a_timeout_and_the_error_names_them() -> None:
    async def scenario() -> None:
        connect = Scripted()
        with pytest.raises(NoPeerAnswers, match=r"http://a:1: ConnectionRefusedError; http://b:1: Conn"):
            await fetch_membership(["http://a:1", "http://b:1"], ["http://c:1"], Dialler(connect=connect))
        assert connect.called_at[2] == RETRY_SECONDS
        assert connect.called_at[-1] == pytest.approx(TIMEOUT_SECONDS, abs=2 * RETRY_SECONDS)

    in_simulated_time(scenario())


def test_the_order_of_the_urls_in_the_answer_does_not_matter() -> None:
    async def scenario() -> None:
        connect = Scripted(response(b'[{"id": 2, "peerURLs": ["http://b:1", "http://a:1"]}]'))
        await fetch_membership(["http://old:1"], ["http://a:1", "http://b:1"], Dialler(connect=connect))
        assert len(connect.called_at) == 2, "the members, and the program"

    in_simulated_time(scenario())


def members(*urls: str, started: int = 0) -> Membership:
    return Membership(
        1, [Member(id, "m" * (id <= started), (url,), (url,) * (id <= started)) for id, url in enumerate(urls, 1)]
    )


def test_a_member_finds_itself_under_another_spelling_or_name(fake_dns) -> None:
    cluster = members("http://[2001:0db8::0001]:1", "http://b:1", "http://dead:1")
    assert member_at(["http://[2001:db8::1]:1"], cluster).id == 1
    assert not fake_dns.asked
    fake_dns.answers = {"b": ["10.0.0.2"], "alias": ["10.0.0.2"], "dead": SILENT}
    assert patiently(lambda: member_at(["http://alias:1"], cluster)).id == 2


def test_a_member_does_not_guess_between_two_at_its_address(fake_dns) -> None:
    fake_dns.answers = {name: ["10.0.0.2"] for name in "abc"}
    for name in "abc":
        look_up(name).wait(20)
    assert member_at(["http://b:1"], members("http://a:1", "http://b:1")).id == 2
    with pytest.raises(CannotJoin, match="mean several members, http://a:1 and http://b:1"):
        member_at(["http://c:1"], members("http://a:1", "http://b:1"))


def test_dns_is_waited_for_only_if_a_new_member_may_be_this_one(fake_dns) -> None:
    assert member_at(["http://c:1"], members("http://a:1", "http://b:1", started=2)) is None
    with pytest.raises(DnsError):
        member_at(["http://c:1"], members("http://a:1", "http://b:1", started=1))


@pytest.mark.parametrize("known_at", [PATIENCE_SECONDS - 1, None])
def test_joining_waits_longer_for_dns_than_for_a_peer(known_at: float | None, caplog) -> None:
    async def connect(*address: Any, **options: Any) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if known_at is None or asyncio.get_running_loop().time() < known_at:
            raise DnsError("DNS has not answered for old")
        return await Scripted(response(b'[{"id": 2, "peerURLs": ["http://a:1"]}]'))()

    with pytest.raises(NoPeerAnswers, match="DNS has not") if known_at is None else contextlib.nullcontext():
        assert in_simulated_time(fetch_membership(["http://old:1"], ["http://a:1"], Dialler(connect=connect))).get(2)
    assert [record.msg for record in caplog.records] == ["waiting for DNS to join the cluster"]
