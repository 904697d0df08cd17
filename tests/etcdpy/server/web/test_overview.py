"""Which role each member has, as far as the member that serves the page can find out."""

from __future__ import annotations

import asyncio
import json
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from cluster.members.membership import Member, Membership
from cluster.transport.dial import Answer, DialError
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.monitoring.health import HEALTH_SECONDS
from etcdpy.server.v2.store.store import Store
from etcdpy.server.web.overview import ANSWER_SECONDS, FRESH_SECONDS, Heard, Overview, describe
from tests.support.http_fakes import FakeNode
from tests.support.simulated_time import in_simulated_time


def heard(number: int, *, term: int = 1, leads: bool = False, lags: dict[str, int] | None = None) -> Heard:
    figures = {"healthy": True, "leads": leads, "term": term, "lags": lags or {}}
    return Heard(Member(number, f"m{number}", ("https://127.0.0.1:1",)), figures)


def roles(members: list[Any]) -> dict[str, str]:
    return {member["name"]: member["role"] for member in members}


def test_a_member_without_an_answer_is_down_even_if_it_was_the_leader() -> None:
    shown = describe([heard(1), Heard(heard(2).member, None)], lead=2)
    assert roles(shown) == {"m1": "follower", "m2": "down"}
    assert not shown[1]["healthy"]


def test_of_two_leaders_the_one_with_the_higher_term_counts() -> None:
    shown = describe([heard(1, term=5), heard(2, term=5, leads=True), heard(3, term=4, leads=True)], lead=3)
    assert roles(shown) == {"m1": "follower", "m2": "leader", "m3": "follower"}


def test_the_leader_knows_how_far_the_others_are_behind() -> None:
    shown = describe([heard(1, leads=True, lags={"2": 7}), Heard(heard(2).member, None)], lead=1)
    assert [member["lag"] for member in shown] == [0, 7]


def test_a_learner_is_shown_as_one() -> None:
    member = heard(2).member._replace(is_learner=True)
    assert roles(describe([heard(1, leads=True), Heard(member, heard(2).figures)], lead=1))["m2"] == "learner"


def test_a_member_with_an_older_version_has_no_figures_but_is_healthy() -> None:
    shown = describe([Heard(heard(1).member, {}), heard(2)], lead=1)
    assert roles(shown) == {"m1": "leader", "m2": "follower"}
    assert shown[0]["healthy"]


def test_a_member_is_shown_with_its_own_figures_and_the_lag_that_the_leader_knows() -> None:
    former = heard(1, term=4, leads=True, lags={"3": 9})
    shown = describe([former, heard(2, term=5, leads=True, lags={"3": 7}), heard(3, term=3)], lead=2)
    assert (shown[2]["term"], shown[2]["lag"]) == (3, 7)


class Peers:
    """The other members. The first word of a URL says how its member answers."""

    def __init__(self) -> None:
        self.questions = 0

    async def ask(self, url: str, path: str) -> Answer:
        self.questions += 1
        if url.startswith("slow"):
            await asyncio.sleep(2 * ANSWER_SECONDS)
        if url.startswith(("old", "closed", "failing")):
            raise DialError(url, {"old": 404, "failing": 500}.get(url, 0))
        if url == "unsure":
            await asyncio.sleep(HEALTH_SECONDS)
        answer = Answer()
        answer.on_body(json.dumps(heard(2, term=2).figures).encode())
        return answer

    def overview(self, *members: Member, lead: int | None = None) -> Overview:
        """Without `lead`, this member leads."""
        node = FakeNode(Store())
        node.status = node.status._replace(lead=lead or node.status.member_id)
        node.membership = Membership(1, [*node.membership.members, *members])
        own = Mock(now=AsyncMock(return_value=heard(1, term=3, leads=lead is None).figures))
        return Overview(ClusterService(node, lambda: 1.0), own, self.ask)


def test_each_member_is_asked_at_its_urls_until_one_answers_in_time() -> None:
    urls = {"slow": ("slow",), "old": ("old",), "moved": ("closed 1", "open"), "gone": ("closed 2", "failing")}
    overview = Peers().overview(*(Member(id, name, urls[name]) for id, name in enumerate(urls, start=1)))

    async def scenario() -> None:
        assert [(one["name"], one["role"], one.get("term")) for one in await overview.members()] == [
            ("default", "leader", 3),
            ("gone", "down", None),
            ("moved", "follower", 2),
            ("old", "follower", None),
            ("slow", "down", None),
        ]

    in_simulated_time(scenario())


@pytest.mark.parametrize(
    ("url", "pause", "questions"),
    [("open", FRESH_SECONDS / 2, 1), ("open", 2 * FRESH_SECONDS, 2), ("slow", 2 * FRESH_SECONDS, 1)],
)
def test_pages_share_the_answers_while_they_are_fresh_or_on_their_way(
    url: str, pause: float, questions: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    peers = Peers()
    overview = peers.overview(Member(2, "m2", (url,)))

    async def scenario() -> None:
        monkeypatch.setattr("etcdpy.server.web.overview.time", Mock(monotonic=asyncio.get_running_loop().time))
        await asyncio.sleep(60)
        first = asyncio.create_task(overview.members())
        await asyncio.sleep(pause)
        assert await overview.members() == await first

    in_simulated_time(scenario())
    assert peers.questions == questions


def test_a_member_that_has_not_started_is_shown_with_its_id() -> None:
    assert roles(describe([Heard(Member(0xAB, "", ()), None)], lead=0)) == {"ab": "down"}


def test_a_member_is_shown_with_its_hexadecimal_id_its_client_urls_and_its_own_health() -> None:
    member = Member(0xAB, "m", ("http://m:2380",), ("http://m:2379",), is_learner=True)
    unhealthy = Heard(member, {"healthy": False, "leads": False})
    _, shown = describe([heard(1, leads=True, lags={"ab": 7}), unhealthy], lead=1)
    assert (shown["id"], shown["urls"], shown["lag"]) == ("ab", member.client_urls, 7)
    assert (shown["isLearner"], shown["healthy"]) == (True, False)


def test_a_follower_asks_the_others_at_once_and_waits_for_their_health() -> None:
    members = Member(1, "m1", ("old",)), Member(2, "m2", ("unsure",)), Member(3, "m3", ("slow",))

    async def scenario() -> None:
        shown = await Peers().overview(*members, lead=1).members()
        assert roles(shown) == {"default": "follower", "m1": "leader", "m2": "follower", "m3": "down"}
        assert (shown[0]["term"], asyncio.get_running_loop().time()) == (3, ANSWER_SECONDS)

    in_simulated_time(scenario())


def test_a_page_that_is_closed_does_not_end_the_questions_of_another() -> None:
    overview = Peers().overview(Member(2, "m2", ("unsure",)))

    async def scenario() -> None:
        closed, open = (asyncio.create_task(overview.members()) for _ in range(2))
        await asyncio.sleep(HEALTH_SECONDS / 2)
        closed.cancel()
        assert roles(await open)["m2"] == "follower"

    in_simulated_time(scenario())
