"""A joining member waits for a peer that knows it."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from cluster.joining import RETRY_SECONDS, TIMEOUT_SECONDS, NoPeerAnswers, fetch_membership
from cluster.transport.dial import Dialler
from tests.cluster.transport.transport_harness import Scripted, response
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
