"""Access is decided on state that is at least as new as the data, and the users of v3 protect the cluster, too."""

import json

import bcrypt
import pytest

from cluster.members.membership import Member, Membership
from etcdpy.server.v2.auth.model import Permissions, Role
from tests.support.http_fakes import Watching, never_confirms, request_bytes, run
from tests.support.passwords import basic
from tests.support.v3 import enable_users
from tests.support.waiting import until

JSON = "application/json"
NEW_MEMBER = '{"peerURLs":["http://127.0.0.1:1"]}'
OWN = "/v2/members/2e1259d415f2a040"
CHANGES = [
    ("POST", "/v2/members", NEW_MEMBER, 201),
    ("PUT", OWN, NEW_MEMBER, 204),
    ("DELETE", "/v2/members/1", None, 404),
    ("PUT", "/v2/auth/users/eve", '{"user":"eve","password":"p"}', 201),
    ("PUT", "/v2/auth/roles/app", '{"role":"app"}', 201),
    ("PUT", "/config/local/log", '{"Level":"WARNING"}', 204),
    ("GET", "/debug/vars", None, 200),
    ("POST", "/snapshot", None, 200),
]


@pytest.fixture(autouse=True)
def usual_priority(monkeypatch):
    monkeypatch.setattr("cluster.process.forked.take_lowest_priority", lambda *_: None)


def login(user, password):
    return f"Authorization: {basic(user, password)}\r\n"


def set_password(api, password):
    hashed = bcrypt.hashpw(password.encode(), bcrypt.gensalt(4)).decode()
    api.node.machine.auth.put_user("root", hashed, None, None, None, True)


def enable(api):
    set_password(api, "secret")
    api.node.machine.auth.enable(guest_is_open=False)


def fall_behind(api, missed):
    """The member learns what it has missed only when it asks the cluster."""
    waiting = [missed]

    def after_catching_up(ask):
        def asked(*arguments):
            while waiting:
                waiting.pop()()
            ask(*arguments)

        return asked

    api.node.propose = after_catching_up(api.node.propose)
    api.node.read_index = after_catching_up(api.node.read_index)


@pytest.mark.parametrize(
    ("method", "target", "body"),
    [*(row[:3] for row in CHANGES), ("GET", "/v2/keys/?quorum=true", None), ("PUT", "/v2/keys/a?value=1", None)],
)
@pytest.mark.parametrize("missed", ["authentication", "new password"])
def test_a_member_that_is_behind_lets_nobody_in(method, target, body, missed):
    async def scenario(api):
        if missed == "authentication":
            fall_behind(api, lambda: enable(api))
        else:
            enable(api)
            fall_behind(api, lambda: set_password(api, "new"))
        headers = "" if missed == "authentication" else login("root", "secret")
        assert (await api.ask(method, target, body, content_type=JSON, headers=headers)).status == 401

    run(scenario)


@pytest.mark.parametrize(("method", "target"), [("GET", "/v2/keys/?quorum=true"), ("PUT", "/v2/keys/a?value=1")])
def test_a_member_that_is_behind_serves_a_user_that_it_does_not_know_yet(method, target):
    async def scenario(api):
        fall_behind(api, lambda: enable(api))
        assert (await api.ask(method, target, headers=login("root", "secret"))).status < 300

    run(scenario)


def test_a_member_that_is_behind_shows_no_old_value_to_a_guest_that_may_only_write():
    async def scenario(api):
        def missed():
            enable(api)
            api.node.machine.auth.roles["guest"] = Role("guest", Permissions((), ("/*",)))

        await api.ask("PUT", "/v2/keys/a?value=hidden")
        fall_behind(api, missed)
        answer = await api.ask("PUT", "/v2/keys/a?value=1")
        assert answer.status == 200
        assert b"hidden" not in answer.body

    run(scenario)


@pytest.mark.parametrize("target", ["/v2/members", "/v2/machines", "/v2/stats/self", "/metrics"])
def test_without_guests_a_member_catches_up_before_it_first_shows_the_cluster(target):
    async def scenario(api):
        api.node.failure = None
        fall_behind(api, lambda: enable(api))
        assert (await api.ask("GET", target)).status == 401

    run(scenario, at_start=never_confirms, auth_guest="none")


@pytest.mark.parametrize(("name", "status"), [("default", 200), ("", 503)])
def test_without_a_majority_only_a_member_with_state_shows_its_variables(name, status):
    async def scenario(api):
        api.node.membership = Membership(1, [Member(api.node.status.member_id, name, ())])
        assert (await api.ask("GET", "/debug/vars")).status == status

    run(scenario, at_start=never_confirms)


def test_a_client_cannot_keep_its_permission_by_delaying_its_body():
    async def scenario(api):
        asked = []
        api.node.read_index = lambda done: (asked.append(done), done(None))
        request = request_bytes("POST", "/v2/members", NEW_MEMBER, JSON)
        async with api.connected() as (reader, writer):
            writer.write(request[:-1])
            await until(lambda: asked)
            enable(api)
            writer.write(request[-1:])
            assert b" 401 " in await reader.readline()

    run(scenario)


def test_a_watch_ends_when_its_user_gets_a_new_password():
    async def scenario(api):
        enable(api)
        async with api.connected() as (reader, writer):
            writer.write(request_bytes("GET", "/v2/keys/a?wait=true&stream=true", headers=login("root", "secret")))
            watching = Watching(reader, writer)
            await watching.head()
            set_password(api, "new")
            assert await watching.rest() == b"0\r\n\r\n"

    run(scenario)


@pytest.mark.long
@pytest.mark.parametrize(("method", "target", "body", "status"), [*CHANGES, ("GET", "/v2/auth/users", None, 200)])
def test_while_only_v3_has_users_its_root_administrates_the_cluster(method, target, body, status):
    async def scenario(api):
        await enable_users(api)
        logins = ["", login("ann", "other"), login("root", "wrong"), login("root", "other")]
        answers = [await api.ask(method, target, body, content_type=JSON, headers=headers) for headers in logins]
        assert [answer.status for answer in answers] == [401, 401, 401, status]
        assert "v3" in json.loads(answers[0].body)["message"]

    run(scenario)


def test_while_only_v3_has_users_nobody_else_enables_those_of_v2():
    async def scenario(api):
        set_password(api, "mine")
        await enable_users(api)
        assert (await api.ask("PUT", "/v2/auth/enable", headers=login("root", "mine"))).status == 401
        assert (await api.ask("PUT", "/v2/keys/a?value=1")).status == 201
        assert (await api.ask("GET", "/v2/members")).status == 200
        assert (await api.ask("PUT", "/v2/auth/enable", headers=login("root", "other"))).status == 200

    run(scenario)


@pytest.mark.parametrize(("v2_password", "status"), [("other", 200), ("secret", 401)])
def test_a_snapshot_needs_root_in_both_apis(v2_password, status):
    async def scenario(api):
        await enable_users(api)
        enable(api)
        set_password(api, v2_password)
        assert (await api.ask("POST", "/snapshot", headers=login("root", v2_password))).status == status

    run(scenario)


def test_without_the_v2_api_its_routes_do_not_exist():
    async def scenario(api):
        for path in ("keys/a", "keys/a?wait=true", "members", "machines", "stats/self", "auth/enable", "auth/users"):
            for method in ("GET", "PUT"):
                answer = await api.ask(method, f"/v2/{path}")
                assert (answer.status, answer.body) == (404, b"404 page not found\n")
        for method, path in (
            ("GET", "/health"),
            ("GET", "/ui"),
            ("POST", "/snapshot"),
            ("POST", "/v3/maintenance/status"),
        ):
            assert (await api.ask(method, path)).status == 200

    run(scenario, enable_v2=False)


def test_the_root_of_v3_gets_no_snapshot_with_the_protected_keys_of_v2():
    async def scenario(api):
        token, _ = await enable_users(api)
        headers = f"Authorization: {token}\r\n"
        assert b'"blob"' in (await api.ask("POST", "/v3/maintenance/snapshot", "{}", headers=headers)).body
        enable(api)
        refused = (await api.ask("POST", "/v3/maintenance/snapshot", "{}", headers=headers)).body
        assert b"root of both APIs" in refused
        assert b'"blob"' not in refused

    run(scenario)
