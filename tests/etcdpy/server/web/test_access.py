"""The routes of the web UI show a user of either API only what that user may read, by current users and roles."""

import asyncio
import json

import bcrypt
import pytest

from cluster.errors import RequestTimeout
from etcdpy.server.v3 import commands
from etcdpy.server.web import figures
from tests.support.http_fakes import never_confirms, run
from tests.support.passwords import basic
from tests.support.v3 import enable_users, result

HIDDEN = b"w"
V3_ROUTES = ("keys", "changes?since=1", "search?text=", f"revisions?key={HIDDEN.hex()}", "leases", "users")


async def ask(api, target, *login):
    """The JSON, or the status of an error."""
    answer = await api.ask("GET", f"/ui/{target}", headers=f"Authorization: {basic(*login)}\r\n" if login else "")
    return json.loads(answer.body) if answer.status == 200 else answer.status


async def fill(api):
    for id, keys in ((1, "rw"), (2, "x"), (3, "")):
        await result(api, "lease/grant", {"ID": id, "TTL": 60})
        for key in keys:
            await result(api, "kv/put", {"key": key, "value": f"value of {key}", "lease": id})


async def enable_v2_users(api):
    for path, body in (("users/root", {"user": "root", "password": "v2"}), ("enable", None)):
        answer = await api.ask("PUT", f"/v2/auth/{path}", json.dumps(body), content_type="application/json")
        assert answer.status in (200, 201)


def test_a_v3_user_sees_only_its_keys_their_leases_and_itself():
    async def scenario(api):
        await fill(api)
        await enable_users(api)
        for route in V3_ROUTES:
            assert await ask(api, f"v3/{route}") == 401
        assert await ask(api, "v3/keys", "ann", "wrong") == 401
        keys, changes, found, revisions, leases, users = [
            await ask(api, f"v3/{one}", "ann", "other") for one in V3_ROUTES
        ]
        assert [node["text"] for node in keys["nodes"] + found["nodes"]] == ["value of r"] * 2
        assert (changes["keys"], changes["count"], revisions) == (["72"], 1, 403)
        assert leases["leases"] == [{"id": "0000000000000001", "ttl": 60, "remaining": 60, "count": 1, "keys": ["72"]}]
        assert (users["users"], [one["role"] for one in users["roles"]]) == ([["ann", ["app"]]], ["app"])
        assert (await ask(api, "v3/leases", "root", "other"))["count"] == 3
        assert "$2" not in json.dumps(await ask(api, "v3/users", "root", "other"))

    run(scenario, bcrypt_cost=4)


def test_while_only_v2_has_users_only_its_root_sees_v3():
    async def scenario(api):
        await fill(api)
        await enable_v2_users(api)
        assert [await ask(api, f"v3/{route}") for route in V3_ROUTES] == [401] * len(V3_ROUTES)
        assert len((await ask(api, "v3/keys", "root", "v2"))["nodes"]) == 3

    run(scenario, bcrypt_cost=4)


def test_a_login_counts_only_in_the_api_that_knows_it():
    async def scenario(api):
        await enable_users(api)
        api.node.machine.auth.put_user("root", bcrypt.hashpw(b"v2", bcrypt.gensalt(4)).decode(), None, None, None, True)
        api.node.machine.auth.enable(guest_is_open=False)
        await api.ask("PUT", "/v2/keys/a", "value=%ff", headers=f"Authorization: {basic('root', 'v2')}\r\n")
        assert await ask(api, "v3/keys", "root", "v2") == 401
        assert await ask(api, "value?key=/a", "root", "v2") == {"base64": "/w==", "size": 1}
        assert await ask(api, "value?key=/a&login=v3", "root", "other") == 401
        state = await ask(api, "members?login=v3", "root", "other")
        assert (state["login"]["user"], state["v3_login"]["user"]) == ("", "root")

    run(scenario, bcrypt_cost=4, auth_guest="none")


def test_without_guests_the_members_need_a_v3_user_too():
    async def scenario(api):
        await enable_users(api)
        assert await ask(api, "members") == 401
        assert "reads" in (await ask(api, "members", "ann", "other"))["members"][0]
        api.node.failure = RequestTimeout()
        assert "reads" not in (await ask(api, "members", "ann", "other"))["members"][0]

    run(scenario, bcrypt_cost=4, auth_guest="none")


@pytest.mark.parametrize("route", ["search?text=", "services", "value?key=a", "members", "v3/keys", "v3/users"])
def test_a_member_that_has_never_caught_up_shows_nothing(route):
    async def scenario(api):
        assert await ask(api, route) == 503

    run(scenario, at_start=never_confirms, auth_guest="none")


def test_a_member_with_a_slow_link_shows_its_keys(monkeypatch):
    async def scenario(api):
        await fill(api)
        monkeypatch.setattr("etcdpy.server.login.policy.BRIEF_SECONDS", 0)

        def read_index(done):
            asyncio.get_running_loop().call_later(0.01, done, None)

        api.node.read_index = read_index
        for _ in range(2):
            assert len((await ask(api, "v3/keys"))["nodes"]) == 3

    run(scenario)


def test_a_search_during_which_authentication_begins_releases_nothing(monkeypatch):
    async def scenario(api):
        await fill(api)

        def enable_meanwhile(*_):
            for command in (
                commands.UserAdd("root", ""),
                commands.UserGrantRole("root", "root"),
                commands.AuthEnable(b"s"),
            ):
                api.node.state.v3.apply_one(command, 0)

        with monkeypatch.context() as patch:
            patch.setattr("etcdpy.server.web.v3.tree._contains", enable_meanwhile)
            assert await ask(api, "v3/search?text=value") == 401

    run(scenario)


def test_without_the_v2_api_the_web_ui_works_but_shows_no_v2_keys():
    async def scenario(api):
        api.store.set("/services/web/a", "10.0.0.1:80", False, None, False, 0)
        await fill(api)
        assert [await ask(api, route) for route in ("search?text=", "services", "value?key=/services/web/a")] == [
            404
        ] * 3
        state = await ask(api, "members")
        assert (state["serves_v2"], state["first_api"]) == (False, "v3")
        assert len((await ask(api, "v3/keys"))["nodes"]) == 3

    run(scenario, enable_v2=False)


def test_bad_parameters_are_named():
    async def scenario(api):
        for query in ("keys?prefix=zz", "changes?since=-1", f"leases?skip={'9' * 5000}"):
            answer = await api.ask("GET", f"/ui/v3/{query}")
            assert answer.status == 400
            assert query.partition("?")[2].partition("=")[0] in json.loads(answer.body)["message"]

    run(scenario)


def test_the_figures_count_both_apis():
    async def scenario(api):
        await api.ask("PUT", "/v2/keys/a", "value=1")
        for path in ("put", "put", "range"):
            await result(api, f"kv/{path}", {"key": "a"})
        told = json.loads((await api.ask_peer("GET", figures.PATH)).body)
        assert (told["reads"][-1], told["writes"][-1]) == (["+Inf", 1], ["+Inf", 3])

    run(scenario)


REPORTS = ("v3/sizes", "clients", "sizes")


async def reports_for(api, *login):
    results = {route: await ask(api, route, *login) for route in REPORTS}
    assert all(result == 401 or "rows" in result for result in results.values())
    return tuple(route for route, result in results.items() if result != 401)


def test_only_root_sees_reports_and_only_the_keys_of_its_api():
    async def scenario(api):
        assert await reports_for(api) == REPORTS
        await enable_users(api)
        assert await reports_for(api) == await reports_for(api, "ann", "other") == ()
        assert await reports_for(api, "root", "other") == REPORTS
        api.node.machine.auth.put_user("root", bcrypt.hashpw(b"v2", bcrypt.gensalt(4)).decode(), None, None, None, True)
        api.node.machine.auth.enable(guest_is_open=True)
        assert await reports_for(api, "root", "other") == REPORTS[:-1]
        assert await reports_for(api, "root", "v2") == REPORTS[1:]
        assert await ask(api, "v3/sizes?login=none") == 401

    run(scenario)


def test_the_users_of_v2_alone_protect_all_reports():
    async def scenario(api):
        await enable_v2_users(api)
        assert await reports_for(api) == await reports_for(api, "root", "wrong") == ()
        assert await reports_for(api, "root", "v2") == REPORTS

    run(scenario)


def test_another_website_reads_data_only_if_it_is_listed():
    listed = "https://listed.example"

    async def scenario(api):
        for route in (*REPORTS, "members", "search?text=", *(f"v3/{one}" for one in V3_ROUTES)):
            for origin, allowed in (("https://other.example", None), (listed, listed)):
                answer = await api.ask("GET", f"/ui/{route}", headers=f"Origin: {origin}\r\n")
                assert answer.header("Access-Control-Allow-Origin") == allowed, route

    run(scenario, cors=frozenset(["*", listed]))
