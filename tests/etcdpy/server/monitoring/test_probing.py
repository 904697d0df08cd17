"""What a member learns from the time of another one."""

from __future__ import annotations

import asyncio
import json
import time
from datetime import UTC, datetime
from itertools import count
from unittest.mock import Mock

import pytest

from cluster.members.membership import Member, Membership
from cluster.transport.dial import Answer, DialError
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.monitoring.probing import FIRST_PROBE_SECONDS, PATH, PROBE_SECONDS, PeerProbes
from etcdpy.server.v2.store.store import Store
from tests.support.http_fakes import Api, FakeNode, run
from tests.support.simulated_time import in_simulated_time

NOW = 1_700_000_000.0


def answer(their_time: float, seconds: float) -> Answer:
    answer = Answer()
    answer.seconds = seconds
    answer.body += json.dumps({"OK": True, "Now": datetime.fromtimestamp(their_time, UTC).isoformat()}).encode()
    return answer


def test_a_clock_that_differs_gives_one_warning_with_numbers(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("cluster.process.log_limit.time", Mock(monotonic=count(step=600).__next__))
    probes = PeerProbes()
    probes.add(0xAB, answer(NOW + 0.5, seconds=1.0), NOW + 1)
    assert probes.clock_differences == {0xAB: pytest.approx(0.0)}
    assert not caplog.records
    for _ in range(2):
        probes.add(0xAB, answer(NOW - 60, seconds=0.0), NOW)
    assert probes.clock_differences == {0xAB: pytest.approx(-60.0)}
    (line,) = caplog.records
    assert vars(line)["fields"] == {"peer": "ab", "difference": "-60.000s", "expected": "1s"}
    assert probes.round_trips[0xAB].sum == 1.0


def test_a_slow_answer_says_little_about_the_clock(caplog: pytest.LogCaptureFixture) -> None:
    """The request or the answer may have taken all of the time."""
    PeerProbes().add(1, answer(NOW, seconds=3.0), NOW + 3)
    assert not caplog.records
    PeerProbes().add(1, answer(NOW - 1.5, seconds=3.0), NOW + 3)
    assert caplog.records, "this time was before the request"


def test_members_tell_each_other_their_time() -> None:
    async def scenario(api: Api) -> None:
        shown, later = [json.loads((await api.ask_peer("GET", PATH)).body) for _ in range(2)]
        assert shown["Now"] != later["Now"], "it has fractions of a second"
        assert shown["OK"] is True
        assert abs(datetime.fromisoformat(shown["Now"]) - datetime.now(UTC)).total_seconds() < 60

    run(scenario)


def test_another_member_is_probed_at_the_url_that_works_until_it_is_removed() -> None:
    async def ask(url: str, path: str) -> Answer:
        if url == "http://down:1":
            raise DialError("connection refused")
        assert url != "http://unneeded:1"
        if url == "http://silent:1":
            await asyncio.Event().wait()
        return answer(NOW, seconds=0.5)

    async def scenario() -> None:
        cluster, probes = ClusterService(FakeNode(Store()), lambda: NOW), PeerProbes()
        other = await cluster.add_member(["http://down:1", "http://silent:1", "http://up:1", "http://unneeded:1"])
        watching = asyncio.create_task(probes.watch(cluster, ask))
        await asyncio.sleep(3 * PROBE_SECONDS)
        assert list(probes.round_trips) == list(probes.clock_differences) == [other.id]
        await cluster.remove_member(other.id)
        await asyncio.sleep(3 * PROBE_SECONDS)
        assert not probes.round_trips
        assert not probes.clock_differences
        watching.cancel()

    in_simulated_time(scenario())


def test_each_wrong_clock_gets_its_own_warning(caplog: pytest.LogCaptureFixture) -> None:
    probes = PeerProbes()
    for member_id in (1, 2):
        probes.add(member_id, answer(NOW + 60, seconds=0.0), NOW)
    assert [vars(line)["fields"]["peer"] for line in caplog.records] == ["1", "2"]


@pytest.mark.parametrize("body", [b"<html>", b"{}", b"[]", b'{"Now": 1}'])
def test_probing_goes_on_after_a_strange_answer(body: bytes) -> None:
    strange = Answer()
    strange.body += body

    async def ask(url: str, path: str) -> Answer:
        return strange if url == "http://other:1" else answer(NOW, seconds=0.5)

    async def scenario() -> None:
        cluster, probes = ClusterService(FakeNode(Store()), lambda: NOW), PeerProbes()
        other = await cluster.add_member(["http://other:1", "http://up:1"])
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(probes.watch(cluster, ask), 3 * PROBE_SECONDS)
        assert list(probes.clock_differences) == [other.id]

    in_simulated_time(scenario())


def test_the_first_probe_gives_the_other_members_time_to_start() -> None:
    times: list[float] = []

    async def ask(url: str, path: str) -> Answer:
        times.append(asyncio.get_running_loop().time())
        return answer(NOW, seconds=0.5)

    async def scenario() -> None:
        cluster = ClusterService(FakeNode(Store()), lambda: NOW)
        await cluster.add_member(["http://up:1"])
        await asyncio.wait_for(PeerProbes().watch(cluster, ask), 2 * PROBE_SECONDS)

    with pytest.raises(TimeoutError):
        in_simulated_time(scenario())
    assert times == [FIRST_PROBE_SECONDS, FIRST_PROBE_SECONDS + PROBE_SECONDS]


def test_a_follower_compares_its_clock_with_all_others_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time, "time", lambda: NOW)

    async def ask(url: str, path: str) -> Answer:
        await asyncio.sleep(1)
        return answer(NOW + 0.5, seconds=0.0)

    node, probes = FakeNode(Store()), PeerProbes()
    node.membership = Membership(1, [Member(id, "", (f"http://m{id}:1",)) for id in (1, 2, 3)])
    node.status = node.status._replace(member_id=1, lead=2)
    with pytest.raises(TimeoutError):
        in_simulated_time(
            asyncio.wait_for(probes.watch(ClusterService(node, time.time), ask), FIRST_PROBE_SECONDS + 1.5)
        )
    assert probes.clock_differences == {2: 0.5, 3: 0.5}
