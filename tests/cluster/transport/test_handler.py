"""The peer port: other HTTP requests than raft's, and TLS."""

from __future__ import annotations

import asyncio
import json
import ssl
from collections.abc import Callable
from pathlib import Path

import pytest
from aiohttp import web

from cluster.tls.contexts import Tls
from cluster.transport.handler import peer_handler
from tests.cluster.transport.transport_harness import (
    CLUSTER,
    LOOPS,
    Cluster,
    Member,
    Scripted,
    answer,
    append,
    extra,
    run_on,
    snap,
    snapshot_at,
    stream_head,
    talk,
    turns,
)
from tests.support.certificates import SERVER, Authority
from tests.support.waiting import until

pytestmark = pytest.mark.parametrize("loop", LOOPS)


def get(path: str) -> bytes:
    return f"GET {path} HTTP/1.1\r\nHost: peer\r\nConnection: close\r\n\r\n".encode()


def test_other_requests_are_answered_next_to_the_streams(loop: str) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1), Member(2)) as cluster:
            await cluster.connected()
            said = await answer(one.port, get("/members"))
            assert said.startswith(b"HTTP/1.1 200 OK\r\n")
            assert json.loads(said.split(b"\r\n\r\n", 1)[1]) == []
            for path in ("/raft", "/raft/", "/raft/stream/", "/raft/snapshot/x", "/"):
                assert (await answer(one.port, get(path))).startswith(b"HTTP/1.1 404 "), path
            keep_alive = get("/members").replace(b"close", b"keep-alive")
            assert (await answer(one.port, keep_alive + get("/members"))).count(b" 200 OK") == 2

    run_on(loop, test)


def test_repeated_rejections_are_logged_once(loop: str, caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1)), Cluster(unknown := Member(2)):
            unknown.transport.add_peer(1, [one.url])
            for _ in range(5):
                await asyncio.sleep(0.05)
                unknown.transport._peers[1].wake()
            lines = [r.msg for r in caplog.records]
            assert sorted(lines) == ["peer connection rejected", "peer rejected our connection"]

    run_on(loop, test)


def test_a_caller_may_disconnect_before_its_answer(loop: str, caplog: pytest.LogCaptureFixture) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1)):
            one.transport.add_peer(2, ["http://127.0.0.1:9"])
            handle = peer_handler(one.transport, extra)
            handled = asyncio.Event()

            async def handle_too_late(request: web.BaseRequest) -> web.StreamResponse:
                assert request.transport is not None
                request.transport.close()
                handled.set()
                return await handle(request)

            server = web.Server(handle_too_late, access_log=None)
            listener = await asyncio.get_running_loop().create_server(server, "127.0.0.1", 0)
            assert await answer(listener.sockets[0].getsockname()[1], stream_head(CLUSTER, 2, 1)) == b""
            assert handled.is_set()
            assert not one.sees_inbound(2)
            listener.close()
            await server.shutdown(1)
            assert not [record for record in caplog.records if record.levelname == "ERROR"]

    run_on(loop, test)


def mutual(authority: Authority, name: str, **changes: object) -> Tls:
    return Tls(authority.tls_config(authority.issue(name), **changes))


def test_everything_works_over_mutual_tls(loop: str, tmp_path: Path) -> None:
    authority = Authority(tmp_path, "ca")

    async def test() -> None:
        one, two = (Member(n, tls=mutual(authority, f"m{n}")) for n in (1, 2))
        async with Cluster(one, two) as cluster:
            await cluster.connected()
            batch = [append(1, 2, bytes(50_000), n) for n in range(20)]
            one.transport.send(batch)
            await until(lambda: two.received == batch)
            one.files.files[snapshot_at()] = bytes(range(256)) * 4096
            one.transport.send([snap(1, 2)])
            await until(lambda: one.snapshots_sent == [(2, True)])
            assert two.files.files == one.files.files
            one.transport.remove_peer(2)
            await until(lambda: two.told_removed)

    run_on(loop, test)


async def no_more_calls(one: Member, two: Member) -> None:
    """Makes sure that no handshake is under way when the listeners close."""
    one.transport.remove_peer(two.id)
    two.transport.remove_peer(one.id)
    await turns()


INTRUDERS: dict[str, Callable[[Authority, Authority], Tls]] = {
    "plain": lambda ours, theirs: mutual(ours, "two"),
    "no certificate": lambda ours, theirs: NoCertificate(ours.tls_config(ours.issue("two"))),
    "other authority": lambda ours, theirs: Tls(ours.tls_config(theirs.issue("two"))),
    "expired": lambda ours, theirs: Tls(ours.tls_config(ours.expired("two"))),
    "not yet valid": lambda ours, theirs: Tls(ours.tls_config(ours.not_yet_valid("two"))),
    "for servers only": lambda ours, theirs: Tls(ours.tls_config(ours.issue("two", usages=SERVER))),
    "another host's": lambda ours, theirs: Tls(ours.tls_config(ours.issue("two", hosts=("127.0.0.2", "localhost")))),
    "a user's": lambda ours, theirs: Tls(ours.tls_config(ours.issue("two", hosts=()))),
}


class NoCertificate(Tls):
    """Connects without a client certificate."""

    def dialling(self) -> ssl.SSLContext:
        assert self.config.trusted_ca_file
        return ssl.create_default_context(cafile=self.config.trusted_ca_file)


@pytest.mark.parametrize("caller", INTRUDERS)
def test_callers_need_the_certificate_of_a_member(loop: str, caller: str, tmp_path: Path) -> None:
    ours, theirs = Authority(tmp_path, "ca"), Authority(tmp_path, "other")

    async def test() -> None:
        one = Member(1, tls=mutual(ours, "one"))
        two = Member(2, tls=INTRUDERS[caller](ours, theirs), listens_on_tls=False)
        async with Cluster(one), Cluster(two):
            one.transport.add_peer(2, [two.url])
            url = one.url.replace("https", "http") if caller == "plain" else one.url
            two.transport.add_peer(1, [url])
            await until(lambda: two.transport._peers[1]._logged)
            assert not one.sees_inbound(2)
            assert one.received == []
            assert two.told_removed == 0
            await no_more_calls(one, two)

    run_on(loop, test)


def test_a_certificate_of_another_host_cannot_send_a_snapshot(loop: str, tmp_path: Path) -> None:
    authority = Authority(tmp_path)

    async def test() -> None:
        one = Member(1, tls=mutual(authority, "one"))
        two = Member(2, tls=Tls(authority.tls_config(authority.issue("two", hosts=("10.0.0.1",)))))
        async with Cluster(one), Cluster(two):
            one.transport.add_peer(2, [two.url])
            two.transport.add_peer(1, [one.url])
            two.files.files[snapshot_at()] = b"state"
            two.transport.send([snap(2, 1)])
            await until(lambda: two.snapshots_sent == [(1, False)])
            assert one.files.files == {}
            assert one.received == []
            await no_more_calls(one, two)

    run_on(loop, test)


def listener_of(kind: str, folder: Path) -> tuple[Tls, Tls]:
    """The TLS settings of a caller, and those of a listener that the caller must refuse."""
    ours, theirs = Authority(folder, "ca"), Authority(folder, "other")
    if kind == "other authority":
        return mutual(ours, "one"), Tls(ours.tls_config(theirs.issue("two")))
    if kind == "another host's":
        return mutual(ours, "one"), Tls(ours.tls_config(ours.issue("two", hosts=("127.0.0.2",))))
    if kind == "another common name":
        return mutual(ours, "one", allowed_cn="one"), mutual(ours, "two")
    issued = ours.issue("two")
    return mutual(ours, "one", crl_file=str(ours.revoke(issued))), Tls(ours.tls_config(issued))


@pytest.mark.parametrize("kind", ["other authority", "another host's", "another common name", "revoked"])
def test_a_server_with_a_wrong_certificate_gets_no_messages(loop: str, kind: str, tmp_path: Path) -> None:
    dialler, listener = listener_of(kind, tmp_path)

    async def test() -> None:
        one, two = Member(1, tls=dialler, listens_on_tls=False), Member(2, tls=listener)
        async with Cluster(one), Cluster(two):
            two.transport.add_peer(1, [one.url])
            one.transport.add_peer(2, [two.url])
            await until(lambda: one.transport._peers[2]._logged)
            assert not one.connected(2)
            assert not two.sees_inbound(1)
            await no_more_calls(one, two)

    run_on(loop, test)


def test_a_stream_begins_only_with_a_get_request_and_a_refusal_says_why(loop: str) -> None:
    async def test() -> None:
        async with Cluster(one := Member(1)):
            said = await answer(one.port, stream_head(CLUSTER, 2, 1).replace(b"GET", b"PUT"))
            assert said.startswith(b"HTTP/1.1 400 not a raft stream request\r\n")
            assert said.endswith(b"\r\n\r\nnot a raft stream request")

    run_on(loop, test)


def test_the_answer_to_a_stream_request_names_the_new_protocol(loop: str) -> None:
    """A proxy between the members needs these headers."""

    async def test() -> None:
        async with Cluster(one := Member(1, connect=Scripted())):
            one.transport.add_peer(2, ["http://two:1"])
            reader, writer = await talk(one.port, stream_head(CLUSTER, 2, 1))
            head = await reader.readuntil(b"\r\n\r\n")
            writer.transport.abort()
            assert {b"connection: upgrade", b"upgrade: etcdpy-raft"} <= set(head.lower().splitlines())

    run_on(loop, test)
