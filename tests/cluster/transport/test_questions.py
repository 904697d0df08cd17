"""Asking a member with several peer URLs."""

from __future__ import annotations

import pytest

from cluster.transport.dial import DialError, Dialler
from cluster.transport.questions import ask_members
from tests.cluster.transport.transport_harness import CLUSTER, Scripted, response
from tests.support.simulated_time import in_simulated_time


def test_the_next_url_is_asked_after_a_refusal_and_after_silence() -> None:
    async def test() -> None:
        dialler = Dialler(connect=Scripted(None, b"", response(b"[]")))
        assert (await ask_members(["http://down:1", "http://silent:1", "http://up:1"], dialler)).cluster_id == CLUSTER

    in_simulated_time(test())


def test_the_error_has_the_reason_for_each_url() -> None:
    async def test() -> None:
        connect = Scripted(b"", b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]", response(b"7"))
        with pytest.raises(DialError, match=r"a:1: no answer in time; .*b:1: .* no cluster id; .*c:1: .* no list"):
            await ask_members(["http://a:1", "http://b:1", "http://c:1"], Dialler(connect=connect))

    in_simulated_time(test())
