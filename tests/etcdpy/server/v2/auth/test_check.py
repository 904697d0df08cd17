"""Access for all combinations of endpoint, method, user and key. The expected status comes from an independent rule."""

from __future__ import annotations

import asyncio
import base64
import itertools
from urllib.parse import unquote

import bcrypt
import pytest
import uvloop

from etcdpy.server.login.rate_limit import PER_USER_AND_ADDRESS
from etcdpy.server.v2.auth.check import MAX_REMEMBERED, may_access, permissions_of
from etcdpy.server.v2.auth.model import AuthState, Permissions, Role, User
from etcdpy.server.v2.commands import Access
from tests.support.http_fakes import Api, parse_answer, request_bytes, run, running_api
from tests.support.permutations import long_after

READ = {"alice": ["/app/*", "/one", "/pre*"], "writer": [], "nothing": [], "reader": ["/*"]}
WRITE = {"alice": ["/app/*", "/two"], "writer": ["/app/*", "/one"], "nothing": [], "reader": []}
IDENTITIES = ["guest", "wrong password", "unknown user", "not basic", "no colon", *READ, "root", "admin"]
KEYS = [
    *("", "/", "/app", "/app/", "/app/k", "/appx", "/one", "/one/", "/pre", "/prefix/x", "/two", "/secret", "/_h"),
    *("/app/_h", "/%61pp/k", "/app%2fk", "/app%2F", "/%73ecret", "/one%00", "/%ff"),
]
UNCLEAN = ["/app//k", "//app/k", "/app/../secret", "/app/%2e%2e/secret", "/app/..%2fsecret", "/./secret", "/one/."]
KEYS_REQUESTS = [
    ("GET", ""), ("GET", "?recursive=true"), ("GET", "?quorum=true"), ("HEAD", ""), ("GET", "?wait=true&waitIndex=1"),
    ("PUT", ""), ("PUT", "?recursive=true"), ("POST", ""), ("DELETE", ""), ("DELETE", "?recursive=true"),
    ("GET", "?wait=true&recursive=true&waitIndex=1"), ("GET", "?recursive=true&sorted=true&quorum=true"),
    ("PUT", "?prevExist=true"), ("PUT", "?prevValue=x"), ("PUT", "?dir=true"), ("DELETE", "?prevIndex=9"),
    ("DELETE", "?dir=true"),
]  # fmt: skip
OTHER_REQUESTS = [
    *itertools.product(("GET", "PUT", "DELETE"), ("/v2/auth/enable", "/v2/auth/users/x", "/v2/auth/roles/x")),
    ("GET", "/v2/auth/users"), ("GET", "/v2/auth/roles"),
    ("GET", "/v2/members"), ("POST", "/v2/members"), ("PUT", "/v2/members/1"), ("DELETE", "/v2/members/1"),
    ("GET", "/v2/members/leader"), ("GET", "/v2/stats/leader"),
    ("GET", "/v2/auth/users/root"),
    ("GET", "/v2/auth/roles/root"), ("PUT", "/v2/auth/roles/guest"),
    ("GET", "/v2/machines"), ("GET", "/v2/stats/self"), ("GET", "/v2/stats/store"),
    ("GET", "/version"), ("GET", "/health"), ("GET", "/metrics"),
    ("GET", "/debug/vars"), ("PUT", "/config/local/log"),
]  # fmt: skip
OPEN = {
    *("/v2/members", "/v2/members/leader", "/v2/machines", "/v2/stats/self", "/v2/stats/store", "/v2/stats/leader"),
    "/metrics",
}


def is_allowed_key(identity: str, method: str, query: str, key: str, guest: str) -> bool:
    """The rule of /v2/keys, from the documentation of etcd's v2 auth."""
    if identity in ("root", "admin"):
        return True
    write = method not in ("GET", "HEAD")
    if identity == "guest":
        patterns = ["/*"] if guest == "open" else []
    elif identity in READ:
        patterns = WRITE[identity] if write else READ[identity]
    else:
        return False
    recursive = "recursive" in query and identity != "guest"
    key = unquote(key, "latin-1")
    for pattern in patterns:
        if pattern[-1] == "*" and key[: len(pattern) - 1] == pattern[:-1]:
            return True
        if pattern == key and not recursive:
            return True
    return False


def is_allowed_elsewhere(identity: str, method: str, path: str, guest: str) -> bool:
    if path in ("/version", "/health") or (method, path) == ("GET", "/v2/auth/enable"):
        return True
    if identity in ("root", "admin"):
        return True
    if method == "GET" and path in OPEN:
        return guest == "open" or identity in READ
    return False


def authorization(identity: str) -> str:
    wrong = {"wrong password": "root:no", "unknown user": "mallory:pw", "no colon": "root"}
    if identity == "guest":
        return ""
    if identity == "not basic":
        return "Authorization: Bearer cm9vdDpwdw==\r\n"
    pair = wrong.get(identity, f"{identity}:pw")
    return f"Authorization: Basic {base64.b64encode(pair.encode()).decode()}\r\n"


async def set_up(api: Api, guest: str) -> None:
    state, password_hash = api.node.machine.auth, bcrypt.hashpw(b"pw", bcrypt.gensalt(4)).decode()
    for name in READ:
        state.put_role(Role(f"r-{name}", Permissions(tuple(READ[name]), tuple(WRITE[name]))))
        state.put_user(name, password_hash, (f"r-{name}", "no such role"), None, None, False)
    state.put_user("root", password_hash, None, None, None, True)
    state.put_user("admin", password_hash, ("root",), None, None, True)
    state.enable(guest == "open")
    for path in ("/app/k", "/one", "/prefix/x", "/secret"):
        api.store.set(path, "v", False, None, False, 0)


async def statuses(api: Api, identity: str, method: str, targets: list[str]) -> list[int]:
    """Sends the requests on one connection. A watch may have no end, so each watch has its own connection."""
    if len(targets) > 1 and "wait=true" in targets[0]:
        return [status for target in targets for status in await statuses(api, identity, method, [target])]
    body, header = "value=x" if method in ("PUT", "POST") else None, authorization(identity)
    found = []
    async with api.connected() as (reader, writer):
        writer.write(b"".join(request_bytes(method, target, body, headers=header, closes=False) for target in targets))
        for _ in targets:
            await reader.readuntil(b"HTTP/1.1 ")
            found.append(int(await reader.readexactly(3)))
    return found


def test_wrong_passwords_count_for_the_clients_address(caplog: pytest.LogCaptureFixture) -> None:
    async def guess(api: Api, number: int) -> int:
        async with api.connected() as (reader, writer):
            secret = base64.b64encode(f"root:guess {number}".encode()).decode()
            writer.write(f"GET /v2/keys/one HTTP/1.1\r\nHost: x\r\nAuthorization: Basic {secret}\r\n\r\n".encode())
            return parse_answer(await reader.readuntil(b"\r\n\r\n"), "HEAD").status

    async def scenario(api: Api) -> None:
        caplog.clear()
        await set_up(api, "open")
        guesses = (guess(api, number) for number in range(int(PER_USER_AND_ADDRESS.burst) + 5))
        assert set(await asyncio.gather(*guesses)) == {401, 503}
        refused = [vars(record)["fields"]["address"] for record in caplog.records if "login refused" in record.message]
        assert refused == ["127.0.0.1"]

    run(scenario)


@pytest.mark.parametrize("fast_lane", long_after(1, [True, False]))
@pytest.mark.parametrize("guest", long_after(1, ["open", "none"]))
def test_requests_that_get_401(guest: str, fast_lane: bool) -> None:
    async def scenario(api: Api) -> None:
        cells = 0
        await set_up(api, guest)
        for identity in IDENTITIES:
            for method, query in KEYS_REQUESTS:
                found = await statuses(api, identity, method, [f"/v2/keys{key}{query}" for key in KEYS])
                for key, got in zip(KEYS, found, strict=True):
                    allowed = is_allowed_key(identity, method, query, key, guest)
                    assert (got != 401) is allowed, (identity, method, key, query, got)
                    cells += 1
            for (method, query), key in itertools.product(KEYS_REQUESTS[::5], UNCLEAN):
                (got,) = await statuses(api, identity, method, [f"/v2/keys{key}{query}"])
                assert got == 301, "a redirect does nothing, and its target checks the access again"
                cells += 1
            for method, path in OTHER_REQUESTS:
                allowed = is_allowed_elsewhere(identity, method, path, guest)
                (got,) = await statuses(api, identity, method, [path])
                assert (got != 401) is allowed, (identity, method, path, got)
                cells += 1
                api.node.machine.auth.enabled = True  # an allowed request may have disabled it
                api.node.machine.auth.decisions.clear()
        assert cells > 4000

    async def main() -> None:
        async with running_api(fast_lane=fast_lane, auth_guest="etcd" if guest == "open" else "none") as api:
            await scenario(api)

    uvloop.run(main())  # its connections take much less time


def test_requests_for_many_keys_do_not_fill_the_memory() -> None:
    state = AuthState(lambda: None)
    state.put_user("root", "hash", None, None, None, True)
    state.enable(guest_is_open=False)
    assert not any(may_access(state, Access("", f"/{number}", False, False)) for number in range(MAX_REMEMBERED + 1))
    assert len(state.decisions) <= MAX_REMEMBERED


def test_the_permissions_of_a_user_are_those_of_all_its_roles_in_order() -> None:
    state = AuthState(lambda: None)
    state.put_role(Role("reader", Permissions(tuple("hgfedcba"), None)))
    state.put_role(Role("writer", Permissions(None, tuple("zyxwvuts"))))
    state.put_user("ann", "hash", ("reader", "writer"), None, None, True)
    assert permissions_of(state, "ann") == Permissions(tuple("abcdefgh"), tuple("stuvwxyz"))


def test_a_guest_has_only_the_permissions_of_the_role_for_guests() -> None:
    state = AuthState(lambda: None)
    state.put_role(Role("guest", Permissions(("/open",), ())))
    state.put_role(Role("app", Permissions(("/secret",), ("/secret",))))
    assert permissions_of(state, "") == Permissions(("/open",), ())


def test_a_user_without_roles_has_no_permissions_unless_it_is_root() -> None:
    state = AuthState(lambda: None)
    state.users = {name: User(name, "hash") for name in ("ann", "root")}
    assert [permissions_of(state, name).write for name in state.users] == [(), ("/*",)]
