"""The settings of a member reach its ports, on both lanes."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path
from typing import Any, cast
from unittest.mock import Mock, patch

import psutil
import pytest

from cluster.errors import RequestTimeout
from cluster.transport.stats import TransportStats
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.config.config import Config
from etcdpy.server.http.app import App
from etcdpy.server.member.ports import Peers, open_ports
from etcdpy.server.member.stop_deadline import StopDeadline
from etcdpy.server.monitoring.sources import Sources
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import Put
from etcdpy.server.web import figures
from tests.support.http_fakes import Api, FakeNode, parse_answer, request_bytes, run, running_api
from tests.support.simulated_time import in_simulated_time
from tests.support.v3 import result
from tests.support.waiting import DEADLINE_SECONDS

ROOT_CERTIFICATE = {"subject": ((("commonName", "root"),),)}


def statuses(node: FakeNode, request: bytes, connection: dict[str, Any], **options: Any) -> set[int]:
    """The answers of both lanes. `connection` has what the transport knows, and `options` are fields of `Config`."""
    write = Mock(return_value=None)

    async def ask(config: Config) -> None:
        peers = Peers(TransportStats(), lambda handler: handler, Mock())
        port = open_ports(config, ClusterService(node, lambda: 1.0), node.state, peers, Sources()).clients
        protocols = [cast(asyncio.Protocol, port.protocol())]
        transport = Mock(asyncio.Transport, write=write, get_extra_info=connection.get, set_protocol=protocols.append)
        transport.is_closing.return_value, transport.get_write_buffer_size.return_value = False, 0
        protocols[0].connection_made(transport)
        protocols[0].data_received(request)
        await asyncio.sleep(1)
        protocols[-1].connection_lost(None)
        await port.close(StopDeadline())

    for fast_lane in (True, False):
        in_simulated_time(ask(Config(fast_lane=fast_lane, **options)))
    assert write.call_count == 2
    return {parse_answer(call.args[0]).status for call in write.call_args_list}


@pytest.mark.parametrize(("client_cert_auth", "status"), [(True, 200), (False, 401)])
def test_a_certificate_is_a_login_only_with_client_cert_auth(client_cert_auth: bool, status: int) -> None:
    node = FakeNode(Store())
    node.machine.auth.put_user("root", "hash", None, None, None, True)
    node.machine.auth.enable(guest_is_open=False)
    request, connection = request_bytes("GET", "/v2/keys", closes=False), {"peercert": ROOT_CERTIFICATE}
    assert statuses(node, request, connection, client_cert_auth=client_cert_auth) == {status}


@pytest.mark.parametrize(("connection", "status"), [({}, 403), ({"sslcontext": Mock()}, 200)])
def test_the_list_of_hosts_applies_to_every_address_but_not_to_tls(connection: dict[str, Any], status: int) -> None:
    request = request_bytes("GET", "/v2/keys", closes=False).replace(b"localhost", b"other.example")
    connection = {"sockname": ("10.0.0.1", 1), **connection}
    assert statuses(FakeNode(Store()), request, connection, host_whitelist=frozenset(["etcd.example"])) == {status}


def test_both_stores_share_one_quota() -> None:
    async def scenario(api: Api) -> None:
        api.node.propose(Put(b"a", bytes(1000)), lambda result: None)
        assert b"database space exceeded" in (await api.ask("PUT", "/v2/keys/a", "value=1")).body
        lines = (await api.ask("GET", "/metrics")).body.decode().splitlines()
        assert f"etcd_mvcc_db_total_size_in_bytes {api.node.state.v3.store.bytes}" in lines

    run(scenario, quota_backend_bytes=1000)


def test_new_passwords_have_the_configured_work_factor() -> None:
    async def scenario(api: Api) -> None:
        await api.ask("PUT", "/v2/auth/users/ann", '{"user":"ann","password":"secret"}')
        assert api.node.machine.auth.user("ann").password_hash.startswith("$2b$05$")

    run(scenario, bcrypt_cost=5)


def test_closed_ports_leave_no_thread_for_passwords() -> None:
    before, threads = set(threading.enumerate()), set[threading.Thread]()

    async def scenario(api: Api) -> None:
        await api.ask("PUT", "/v2/auth/users/ann", '{"user":"ann","password":"secret"}')
        await result(api, "auth/user/add", {"name": "ann", "password": "secret"})
        threads.update(thread for thread in set(threading.enumerate()) - before if thread.name.startswith("bcrypt"))

    run(scenario)
    assert threads
    for thread in threads:
        thread.join(DEADLINE_SECONDS)
        assert not thread.is_alive()


def test_closed_ports_leave_no_audit_log_open(tmp_path: Path) -> None:
    path = str(tmp_path.resolve() / "audit")

    def is_open() -> bool:
        return any(file.path == path for file in psutil.Process().open_files())

    async def scenario() -> None:
        async with running_api(audit_log=path):
            assert is_open()
        assert not is_open()

    asyncio.run(scenario())


@pytest.mark.parametrize(
    "request_",
    [
        request_bytes("GET", "/v2/keys", closes=False),
        request_bytes("PUT", "/v2/keys/a", "value=1", closes=False),
        request_bytes("POST", "/v3/kv/put", '{"key":"YQ=="}', closes=False),
    ],
    ids=["v2 root", "v2 key", "v3"],
)
def test_the_fast_lane_answers_the_usual_requests_of_both_apis_itself(request_: bytes) -> None:
    async def scenario() -> None:
        node, peers = FakeNode(Store()), Peers(TransportStats(), lambda handler: handler, Mock())
        port = open_ports(Config(), ClusterService(node, lambda: 1.0), node.state, peers, Sources()).clients
        transport = Mock(asyncio.Transport, get_extra_info={}.get, is_closing=lambda: False, get_write_buffer_size=int)
        protocol = cast(asyncio.Protocol, port.protocol())
        protocol.connection_made(transport)
        await asyncio.sleep(0)  # the member catches up
        protocol.data_received(request_)
        assert transport.write.call_args.args[0].startswith(b"HTTP/1.1 20")
        assert [type(call.args[0]).__name__ for call in transport.set_protocol.call_args_list] == ["Connection"]
        await port.close(StopDeadline())

    in_simulated_time(scenario())


@pytest.mark.parametrize(("fast_lane", "path"), [(True, "/v2/keys"), (True, "/version"), (False, "/v2/keys")])
def test_only_the_fast_lane_answers_without_a_task(fast_lane: bool, path: str) -> None:
    async def scenario() -> None:
        async with running_api(fast_lane=fast_lane) as api, api.connected() as (reader, writer):
            with patch.object(App, "answer", autospec=True, side_effect=App.answer) as in_task:
                writer.write(request_bytes("GET", path, closes=False))
                await reader.readuntil(b"\r\n\r\n")
            assert (not in_task.called) == (fast_lane and path == "/v2/keys")

    asyncio.run(scenario())


def test_the_page_and_its_figures_for_other_members_are_served() -> None:
    async def scenario(api: Api) -> None:
        assert (await api.ask("GET", "/ui/")).status == 200
        assert (await api.ask_peer("GET", figures.PATH)).status == 200

    run(scenario)


@pytest.mark.parametrize(("cors", "allowed"), [("*", "*"), ("http://a.example", None)])
def test_both_lanes_send_the_cors_headers_only_if_every_origin_is_allowed(cors: str, allowed: str | None) -> None:
    async def scenario(api: Api) -> None:
        assert (await api.ask("GET", "/v2/keys")).header("Access-Control-Allow-Origin") == allowed

    run(scenario, cors=frozenset([cors]))


def test_a_certificate_also_makes_a_change_of_users_wait_for_the_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its client may just have enabled authentication through another member."""
    node = FakeNode(Store())
    monkeypatch.setattr(node, "read_index", lambda done: done(RequestTimeout()))
    request = request_bytes("DELETE", "/v2/auth/roles/app", closes=False)
    assert statuses(node, request, {"peercert": ROOT_CERTIFICATE}, client_cert_auth=True) == {500}
