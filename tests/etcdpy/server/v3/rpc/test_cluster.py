"""Members are added, changed, promoted and removed on each transport."""

from __future__ import annotations

from cluster.errors import RequestTimeout
from cluster.members.membership import Member, Membership
from tests.support.http_fakes import Api
from tests.support.v3 import refusal, result, run

ADD, PROMOTE = "cluster/member/add", "cluster/member/promote"
OWN_URL = "http://127.0.0.1:2380"


def test_a_member_is_added_changed_and_removed() -> None:
    async def scenario(api: Api) -> None:
        [own] = (await result(api, "cluster/member/list", {}))["members"]
        assert (own["name"], own["peerURLs"], own["clientURLs"]) == ("default", [OWN_URL], ["http://127.0.0.1:2379"])
        added = (await result(api, ADD, {"peerURLs": ["http://b:1", "HTTP://a:1"]}))["member"]
        assert added == {"ID": added["ID"], "peerURLs": ["http://a:1", "http://b:1"]}
        moved = {"ID": added["ID"], "peerURLs": ["http://c:1"]}
        assert moved in (await result(api, "cluster/member/update", moved))["members"]
        assert await result(api, "cluster/member/remove", moved) == {"members": [own]}
        assert await refusal(api, "cluster/member/remove", moved) == (404, "member not found")

    run(scenario)


def test_a_change_that_fails_says_why() -> None:
    async def scenario(api: Api) -> None:
        for urls in ([], ["nowhere"]):
            for path in (ADD, "cluster/member/update"):
                assert await refusal(api, path, {"peerURLs": urls}) == (400, "given member URLs are invalid")
        assert await refusal(api, ADD, {"peerURLs": [OWN_URL]}) == (400, "Peer URLs already exists")
        unknown = {"ID": 5, "peerURLs": ["http://a:1"]}
        for path in ("cluster/member/update", PROMOTE):
            assert await refusal(api, path, unknown) == (404, "member not found")
        api.node.failure = RequestTimeout()
        assert await refusal(api, ADD, unknown) == (503, "request timed out")

    run(scenario)


def test_only_one_member_may_stay_a_learner() -> None:
    async def scenario(api: Api) -> None:
        assert (await result(api, ADD, {"peerURLs": ["http://a:1"], "isLearner": True}))["member"]["isLearner"]
        second = {"peerURLs": ["http://b:1"]}
        assert await refusal(api, ADD, {**second, "isLearner": True}) == (400, "too many learner members in cluster")
        await result(api, ADD, second)

    run(scenario)


def test_a_learner_is_promoted_once_and_only_after_it_has_caught_up() -> None:
    async def scenario(api: Api) -> None:
        node = api.node
        learners = [Member(id, f"m{id}", (f"http://a:{id}",), is_learner=True, stays_learner=True) for id in (7, 8)]
        node.membership = Membership(node.membership.cluster_id, [*node.membership.members, *learners])
        assert (await refusal(api, PROMOTE, {"ID": 8}))[1].endswith("which is in sync with leader"), "not connected"
        await result(api, PROMOTE, {"ID": 7})
        assert set(node.membership.voters) == {node.status.member_id, 7}
        assert await refusal(api, PROMOTE, {"ID": 7}) == (400, "can only promote a learner member")

    run(scenario)


def test_a_known_url_is_the_reason_even_if_there_is_a_learner_already() -> None:
    async def scenario(api: Api) -> None:
        learner = {"peerURLs": ["http://a:1"], "isLearner": True}
        await result(api, ADD, learner)
        learner["peerURLs"] = ["http://a:1", "http://b:1"]
        assert await refusal(api, ADD, learner) == (400, "Peer URLs already exists")

    run(scenario)


def test_the_members_and_the_status_can_be_read_while_the_cluster_has_an_old_version() -> None:
    async def scenario(api: Api) -> None:
        api.node.cluster_version = "0.1.0"
        assert len((await result(api, "cluster/member/list", {}))["members"]) == 1
        assert "version" in await result(api, "maintenance/status", {})

    run(scenario)


def test_a_member_that_only_catches_up_is_no_learner_for_clients() -> None:
    async def scenario(api: Api) -> None:
        joining = Member(7, "m7", ("http://a:7",), is_learner=True)
        api.node.membership = Membership(1, [*api.node.membership.members, joining])
        assert await refusal(api, PROMOTE, {"ID": 7}) == (400, "can only promote a learner member")
        await result(api, ADD, {"peerURLs": ["http://a:1"], "isLearner": True})

    run(scenario)
