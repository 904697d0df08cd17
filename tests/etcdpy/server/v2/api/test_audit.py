"""The audit log has each change and each refused one, with the user and the address."""

from __future__ import annotations

import asyncio
import json
import socket
import struct
from pathlib import Path
from typing import Any

import pytest

from tests.support import passwords
from tests.support.http_fakes import Api, request_bytes, running_api
from tests.support.waiting import until


def basic(user: str) -> str:
    return f"Authorization: {passwords.basic(user, 'secret')}\r\n"


async def put_user(api: Api, name: str) -> None:
    body = json.dumps({"user": name, "password": "secret"})
    assert (await api.ask("PUT", f"/v2/auth/users/{name}", body)).status == 201


def lines(path: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in path.read_text().splitlines()]


def changes(path: Path) -> list[tuple[Any, ...]]:
    return [(line["user"], line["action"], line["key"], line["index"]) for line in lines(path)]


@pytest.mark.parametrize("fast_lane", [True, False])
def test_changes(tmp_path: Path, fast_lane: bool) -> None:
    path = tmp_path / "audit"

    async def scenario() -> None:
        async with running_api(audit_log=str(path), fast_lane=fast_lane) as api:
            await api.ask("PUT", "/v2/keys/a", "value=1")
            await api.ask("GET", "/v2/keys/a?quorum=true")
            await api.ask("PUT", "/v2/keys/a", "value=2&prevValue=3")
            await api.ask("PUT", "/v2/keys/a", "value=2&prevValue=1")
            await put_user(api, "root")
            await put_user(api, "ann")
            assert (await api.ask("PUT", "/v2/auth/enable")).status == 200
            await api.ask("DELETE", "/v2/keys/a", headers=basic("root"))
            await api.ask("PUT", "/v2/keys/b", "value=1", headers=basic("ann"))
            await api.ask("DELETE", "/v2/auth/users/ann", headers=basic("ann"))

    asyncio.run(scenario())
    found = changes(path)
    assert found[:2] == [("", "set", "/a", 1), ("", "compareAndSwap", "/a", 2)]
    assert [change[:3] for change in found[2:]] == [
        ("", "PUT", "/v2/auth/users/root"),
        ("", "PUT", "/v2/auth/users/ann"),
        ("", "PUT", "/v2/auth/enable"),
        ("root", "delete", "/a"),
        ("ann", "refused", "/b"),
        ("ann", "refused", "/v2/auth/users/ann"),
    ]
    assert {line["address"] for line in lines(path)} == {"127.0.0.1"}
    assert path.stat().st_mode & 0o777 == 0o600


def test_a_write_without_permission(tmp_path: Path) -> None:
    path = tmp_path / "audit"

    async def scenario() -> None:
        async with running_api(audit_log=str(path), auth_guest="none") as api:
            await put_user(api, "root")
            await api.ask("PUT", "/v2/auth/enable")
            assert (await api.ask("PUT", "/v2/keys/a", "value=1")).status == 401

    asyncio.run(scenario())
    assert changes(path)[-1] == ("", "refused", "/a", 0)


def test_a_rotated_log_begins_again(tmp_path: Path) -> None:
    path = tmp_path / "audit"

    async def scenario() -> None:
        async with running_api(audit_log=str(path)) as api:
            await api.ask("PUT", "/v2/keys/a", "value=1")
            path.rename(tmp_path / "audit.1")
            await api.ask("PUT", "/v2/keys/b", "value=1")

    asyncio.run(scenario())
    assert [change[2] for change in changes(path)] == ["/b"]


def test_clients_are_served_without_space_for_the_log(caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        async with running_api(audit_log="/dev/full") as api:
            for _ in range(2):
                assert (await api.ask("PUT", "/v2/keys/a", "value=1")).status < 300

    asyncio.run(scenario())
    assert caplog.messages.count("a line is missing in the audit log") == 1


def test_clients_are_served_while_a_rotated_log_cannot_be_opened(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "audit"

    async def scenario() -> None:
        async with running_api(audit_log=str(path)) as api:
            path.rename(tmp_path / "audit.1")
            path.mkdir()
            assert (await api.ask("PUT", "/v2/keys/a", "value=1")).status == 201
            path.rmdir()
            await api.ask("PUT", "/v2/keys/b", "value=1")

    asyncio.run(scenario())
    assert "a line is missing in the audit log" in caplog.text
    assert [change[2] for change in changes(path)] == ["/a", "/b"]


def test_changes_of_roles_and_members_are_in_the_log_and_reads_are_not(tmp_path: Path) -> None:
    path = tmp_path / "audit"

    async def scenario() -> None:
        async with running_api(audit_log=str(path), auth_guest="none") as api:
            await api.ask("PUT", "/v2/auth/roles/app", '{"role":"app"}')
            await api.ask("POST", "/v2/members", '{"peerURLs":["http://a:1"]}', content_type="application/json")
            api.node.machine.auth.put_user("root", "hash", None, None, None, True)
            api.node.machine.auth.enable(guest_is_open=False)
            for target in ("/v2/keys/a", "/v2/auth/roles"):
                assert (await api.ask("GET", target)).status == 401

    asyncio.run(scenario())
    assert [change[1:3] for change in changes(path)] == [("PUT", "/v2/auth/roles/app"), ("POST", "/v2/members")]


def test_a_change_is_in_the_log_even_if_its_client_does_not_wait(tmp_path: Path) -> None:
    path = tmp_path / "audit"

    async def scenario() -> None:
        async with running_api(audit_log=str(path)) as api:
            api.node.held = []
            api.node.read_index = lambda done: done(None)
            async with api.connected() as (_, writer):
                writer.write(request_bytes("PUT", "/v2/auth/roles/app", '{"role":"app"}'))
                (applied,) = await until(lambda: api.node.held)
                writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            await api.ask("GET", "/version")  # meanwhile, the member notices that the connection was reset
            applied()
            await until(lambda: changes(path), "the line")

    asyncio.run(scenario())


def test_an_invalid_change_and_one_with_a_wrong_password_are_refused_without_a_user(tmp_path: Path) -> None:
    path = tmp_path / "audit"

    async def scenario() -> None:
        async with running_api(audit_log=str(path)) as api:
            await put_user(api, "root")
            assert (await api.ask("PUT", "/v2/auth/roles/app", "{")).status == 400
            api.node.machine.auth.enable(guest_is_open=True)
            for target in ("/v2/auth/roles/app", "/v2/keys/a"):
                assert (await api.ask("DELETE", target, headers=basic("nobody"))).status == 401

    asyncio.run(scenario())
    assert [change[:2] for change in changes(path)[1:]] == [("", "refused")] * 3
