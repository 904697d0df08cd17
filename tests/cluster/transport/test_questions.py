"""Asking a member with several peer URLs."""

from __future__ import annotations

from cluster.transport.dial import Dialler
from cluster.transport.questions import ask_members
from tests.cluster.transport.transport_harness import CLUSTER, Scripted, response
from tests.support.simulated_time import in_simulated_time


def test_the_next_url_is_asked_after_a_refusal_and_after_silence() -> None:
    async def test() -> None:
        dialler = Dialler(connect=Scripted(None, b"", response(b"[]")))
        assert (await ask_members(["http://down:1", "http://silent:1", "http://up:1"], dialler)).cluster_id == CLUSTER

    in_simulated_time(test())
