"""The audit log has the changes of the v3 API, and no reads."""

from __future__ import annotations

import asyncio
import json
import socket
import struct
from pathlib import Path

import pytest

from cluster.errors import RequestTimeout
from tests.support.cluster import Cluster
from tests.support.http_fakes import Api, request_bytes
from tests.support.passwords import basic
from tests.support.v3 import Refused, ask, call, enable_users, log_in, refusal, result, run


def changes(path: Path) -> list[tuple[str, str, str, int]]:
    lines = map(json.loads, path.read_text().splitlines())
    return [(line["user"], line["action"], line["key"], line["index"]) for line in lines]


def test_each_executed_write_and_each_refusal_has_a_line(tmp_path: Path) -> None:
    with Cluster(1, flags=[f"--audit-log={tmp_path / 'audit'}", "--bcrypt-cost=4"]) as cluster:
        [member] = cluster.members
        call(member, "kv/put", {"key": "a"})
        call(member, "kv/range", {"key": "a"})
        call(member, "maintenance/alarm", {})
        nested = {"request_txn": {"success": [{"request_delete_range": {"key": "a", "range_end": "b"}}]}}
        branches = {"success": [{"request_put": {"key": "c"}}], "failure": [{"request_range": {"key": "a"}}, nested]}
        call(member, "kv/txn", {"compare": [{"key": "a", "version": 9}], **branches})
        call(member, "auth/user/add", {"name": "root", "password": "secret"})
        call(member, "auth/user/grant", {"user": "root", "role": "root"})
        call(member, "auth/enable", {})
        with pytest.raises(Refused):
            call(member, "kv/put", {"key": "d"})
    assert changes(tmp_path / "audit") == [
        ("", "v3/kv/put", "a", 2),
        ("", "v3/kv/deleterange", "a..b", 3),
        ("", "v3/auth/user/add", "root", 3),
        ("", "v3/auth/user/grant", "root", 3),
        ("", "v3/auth/enable", "", 3),
        ("", "refused", "d", 0),
    ]


def test_the_user_is_named_even_if_the_change_ends_the_token(tmp_path: Path) -> None:
    async def scenario(api: Api) -> None:
        root = {"name": "root", "password": "secret"}
        await result(api, "auth/user/add", root)
        await result(api, "auth/user/grant", {"user": "root", "role": "root"})
        await result(api, "auth/enable", {})
        await result(api, "auth/disable", {}, (await result(api, "auth/authenticate", root))["token"])
        assert changes(tmp_path / "audit")[-1] == ("root", "v3/auth/disable", "", 1)

    run(scenario, audit_log=str(tmp_path / "audit"))


@pytest.mark.parametrize(
    "request_",
    [("POST", "/v3/kv/put", '{"key":"YQ=="}'), ("PUT", "/v2/auth/roles/a", '{"role":"a"}')],
    ids=["v3", "v2"],
)
def test_a_client_cannot_hide_a_change_by_disconnecting(tmp_path: Path, request_: tuple[str, str, str]) -> None:
    async def scenario(api: Api) -> None:
        before, api.node.held = len(changes(tmp_path / "audit")), []
        async with asyncio.timeout(10):
            async with api.connected() as (_, writer):
                writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                writer.write(request_bytes(*request_))
                index = api.node.raft_index
                while api.node.raft_index == index:
                    while api.node.held:  # a ReadIndex comes first
                        api.node.held.pop()()
                    await api.ask("GET", "/version")
            await api.ask("GET", "/version")  # meanwhile, the member notices the end of the connection
            while len(changes(tmp_path / "audit")) == before:
                while api.node.held:
                    api.node.held.pop()()
                await api.ask("GET", "/version")

    run(scenario, audit_log=str(tmp_path / "audit"))


def test_a_write_with_an_unknown_result_has_a_line_without_a_revision(tmp_path: Path) -> None:
    async def scenario(api: Api) -> None:
        api.node.failure = RequestTimeout()
        await api.ask("POST", "/v3/kv/put", '{"key":"/w=="}')
        assert changes(tmp_path / "audit")[-1] == ("", "v3/kv/put", r"\xff", 0)

    run(scenario, audit_log=str(tmp_path / "audit"))


def test_a_user_without_the_permission_is_named(tmp_path: Path) -> None:
    async def scenario(api: Api) -> None:
        _, ann = await enable_users(api)
        for token in (ann, "invalid"):
            await ask(api, "kv/put", {"key": "r"}, token)
        await ask(api, "auth/user/revoke", {"name": "ann", "role": "app"}, ann)
        await result(api, "auth/user/get", {"name": "ann"}, ann)
        await log_in(api, "ann")
        refused = [("ann", "refused", "r", 0), ("", "refused", "r", 0), ("ann", "refused", "ann", 0)]
        assert changes(tmp_path / "audit")[-3:] == refused

    run(scenario, audit_log=str(tmp_path / "audit"))


def test_the_root_of_v2_is_named(tmp_path: Path) -> None:
    async def scenario(api: Api) -> None:
        await api.ask("PUT", "/v2/auth/users/root", '{"user":"root","password":"secret"}')
        await api.ask("PUT", "/v2/auth/enable")
        await result(api, "kv/put", {"key": "a"}, basic("root", "secret"))
        assert changes(tmp_path / "audit")[-1] == ("root", "v3/kv/put", "a", 2)

    run(scenario, audit_log=str(tmp_path / "audit"))


def test_a_transaction_has_a_line_for_each_executed_write_and_a_failed_write_has_none(tmp_path: Path) -> None:
    async def scenario(api: Api) -> None:
        operations = [{"request_range": {"key": "a"}}, {"request_put": {"key": "b"}}]
        await result(api, "kv/txn", {"success": operations})
        assert (await refusal(api, "kv/put", {"key": "c", "lease": 9}))[0] == 404
        assert changes(tmp_path / "audit")[-1] == ("", "v3/kv/put", "b", 2)

    run(scenario, audit_log=str(tmp_path / "audit"))


def test_reads_have_no_line_and_a_changed_alarm_has_one(tmp_path: Path) -> None:
    async def scenario(api: Api) -> None:
        before = len(changes(tmp_path / "audit"))
        await result(api, "auth/user/list", {})
        for read in ("range", "lease/timetolive", "lease/leases"):
            await result(api, f"kv/{read}", {"key": "a"})
        for read in ("status", "hash", "hashkv", "defragment"):
            await result(api, f"maintenance/{read}", {})
        for action in ("GET", "ACTIVATE"):
            await result(api, "maintenance/alarm", {"action": action, "alarm": "NOSPACE"})
        assert [line[1] for line in changes(tmp_path / "audit")[before:]] == ["v3/maintenance/alarm"]

    run(scenario, audit_log=str(tmp_path / "audit"))


def test_a_lease_without_a_chosen_id_is_named_by_the_one_that_it_got(tmp_path: Path) -> None:
    async def scenario(api: Api) -> None:
        lease = await result(api, "lease/grant", {"TTL": 60})
        assert changes(tmp_path / "audit")[-1][1:3] == ("v3/lease/grant", lease["ID"])

    run(scenario, audit_log=str(tmp_path / "audit"))


def test_a_member_is_named_by_its_id_and_a_transaction_without_writes_has_no_line(tmp_path: Path) -> None:
    expected: list[tuple[str, str, str, int]] = []

    async def scenario(api: Api) -> None:
        await result(api, "kv/txn", {"failure": [{"request_put": {"key": "a"}}]})
        member = (await result(api, "cluster/member/add", {"peerURLs": ["http://a:1"]}))["member"]
        await result(api, "maintenance/transfer-leadership", {"targetID": api.node.status.member_id})
        lines = [
            ("", "v3/cluster/member/add", member["ID"], 0),
            ("", "v3/maintenance/transfer-leadership", str(api.node.status.member_id), 0),
        ]
        expected.extend(lines)

    run(scenario, audit_log=str(tmp_path / "audit"))
    assert changes(tmp_path / "audit") == expected
