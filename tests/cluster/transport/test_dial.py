"""Calls to other members: their time and size are limited, and they leave no connection open."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from time import perf_counter
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from cluster.members.membership import Member as ClusterMember
from cluster.members.membership import Membership
from cluster.tls.contexts import TlsConfig
from cluster.transport import dial, peer
from cluster.transport.dial import CONNECT_SECONDS, MAX_ANSWER_BYTES, Connection, DialError, Dialler
from tests.cluster.transport.transport_harness import (
    CLUSTER,
    LOOPS,
    Cluster,
    Member,
    Scripted,
    accept_and_ignore,
    append,
    response,
    run_on,
    serve,
    snap,
    snapshot_at,
)
from tests.support.simulated_time import in_simulated_time
from tests.support.waiting import until

URL = "http://two:1"


def test_neither_a_question_nor_a_rejected_request_leaves_its_connection_open() -> None:
    async def test() -> None:
        connect = Scripted(response(b"[]"), b"HTTP/1.1 503 not running\r\n\r\n")
        dialler = Dialler(connect=connect)
        await dialler.get(URL, "/members")
        with pytest.raises(DialError, match="503 not running"):
            await dialler.request(URL, "GET", "/", {}, expect=101)
        assert [writer.transport.abort.called for writer in connect.writers] == [True, True]

    in_simulated_time(test())


def test_the_size_of_an_answer_is_limited() -> None:
    async def test() -> None:
        dialler = Dialler(connect=Scripted(response(bytes(MAX_ANSWER_BYTES)), response(bytes(MAX_ANSWER_BYTES + 1))))
        assert len((await dialler.get(URL, "/members")).body) == MAX_ANSWER_BYTES
        with pytest.raises(DialError, match="answer larger than"):
            await dialler.get(URL, "/members")

    in_simulated_time(test())


def test_connecting_to_a_silent_host_is_given_up() -> None:
    async def connect(*address: Any, **options: Any) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        await asyncio.sleep(2 * CONNECT_SECONDS)
        raise AssertionError("the caller still waits")

    async def test() -> None:
        with pytest.raises(DialError, match="no answer in time"):
            await Dialler(connect=connect).get(URL, "/members")

    in_simulated_time(test())


def test_an_https_url_is_never_called_without_tls() -> None:
    async def test() -> None:
        connect = Scripted(response(b"[]"))
        with pytest.raises(DialError, match="no TLS configured"):
            await Dialler(connect=connect).get("https://two:1", "/members")
        assert connect.called_at == []

    in_simulated_time(test())


@pytest.mark.parametrize("loop", LOOPS)
def test_a_connection_without_acknowledgements_is_closed(loop: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dial, "DEAD_AFTER_MS", 300)

    async def test() -> None:
        async with serve(accept_and_ignore) as url, Cluster(one := Member(1)):
            one.transport.add_peer(2, [url])
            await until(lambda: one.connected(2))
            for _ in range(100):
                one.transport.send([append(1, 2, bytes(200_000))])
            await until(lambda: not one.connected(2), seconds=5)

    run_on(loop, test)


@pytest.mark.parametrize("said", [b"", b"HTTP/1.1 101", b"nonsense\r\n\r\n", b"HTTP/1.1 abc x\r\n\r\n", b"x" * 70_000])
@pytest.mark.parametrize("loop", LOOPS)
def test_a_peer_url_of_another_program_counts_as_unreachable(
    loop: str, said: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(peer, "HANDSHAKE_SECONDS", 0.2)

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(said)
        if said:
            await reader.read()  # open until the caller closes it
        writer.close()

    async def test() -> None:
        async with serve(handle) as url, Cluster(one := Member(1)):
            one.transport.add_peer(2, [url])
            await until(lambda: one.transport._peers[2]._logged)
            assert not one.connected(2)
            assert one.told_removed == 0

    run_on(loop, test)


class Redirected:
    """Connects to another port than the one that is asked for, as through a proxy."""

    def __init__(self, ports: dict[int, int]) -> None:
        self.ports = ports
        self.asked: list[int] = []

    async def __call__(self, host: str, port: int, **options: Any) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        self.asked.append(port)
        return await asyncio.open_connection(host, self.ports[port], **options)


@pytest.mark.parametrize("loop", LOOPS)
def test_one_function_opens_streams_snapshots_and_questions(loop: str) -> None:
    async def test() -> None:
        connect = Redirected({})
        async with Cluster(one := Member(1, connect=connect)), Cluster(two := Member(2)):
            connect.ports[1] = two.port
            one.transport.add_peer(2, ["http://127.0.0.1:1"])
            two.transport.add_peer(1, [one.url])
            await until(lambda: one.connected(2))
            assert set(connect.asked) == {1}

            connect.asked.clear()
            message = snap(1, 2)
            one.files.files[snapshot_at()] = b"content"
            one.transport.send([message])
            await until(lambda: one.snapshots_sent == [(2, True)])
            assert connect.asked == [1]

            answers: list[Membership | None] = []
            one.transport.ask_members(ClusterMember(2, "", ("http://127.0.0.1:1",)), answers.append)
            await until(lambda: answers)
            assert connect.asked == [1, 1]
            assert answers[0] is not None
            assert (answers[0].cluster_id, answers[0].members) == (CLUSTER, [])

    run_on(loop, test)


@pytest.mark.parametrize(
    "said",
    [
        b"",
        b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n[]",
        b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]",
        b"HTTP/1.1 200 OK\r\nX-Etcd-Cluster-Id: 1\r\nContent-Length: 3\r\n\r\n[1]",
        b"HTTP/1.1 200 OK\r\nX-Etcd-Cluster-Id: x\r\nContent-Length: 2\r\n\r\n[]",
        b"HTTP/1.1 404 Not Found\r\nX-Etcd-Cluster-Id: 1\r\nContent-Length: 2\r\n\r\n[]",
        b"HTTP/1.1 200 OK\r\nX-Etcd-Cluster-Id: 1\r\nContent-Length: 99999999\r\n\r\n" + bytes(2 << 20),
        b"garbage\r\n\r\n",
        b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: other\r\n\r\n",
    ],
    ids=len,
)
@pytest.mark.parametrize("loop", LOOPS)
def test_a_bad_answer_to_a_question_counts_as_none(loop: str, said: bytes) -> None:
    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(said)
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            await writer.drain()

    async def test() -> None:
        async with Cluster(one := Member(1)), serve(handle) as url:
            answers: list[Membership | None] = []
            one.transport.ask_members(ClusterMember(2, "", (url,)), answers.append)
            await until(lambda: answers)
            assert answers == [None]

    run_on(loop, test)


def test_a_request_that_is_given_up_leaves_no_connection_open() -> None:
    async def test() -> None:
        connect = Scripted(b"")
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(Dialler(connect=connect).request(URL, "GET", "/", {}, expect=101), 1)
        assert connect.writers[0].transport.abort.called

    in_simulated_time(test())


def test_the_connection_to_an_untrusted_server_is_closed() -> None:
    async def test() -> None:
        connect, tls = Scripted(b""), Mock(check_server=lambda connection: "certificate revoked")
        with pytest.raises(DialError, match="certificate revoked"):
            await Dialler(tls, connect).get("https://two:1", "/members")
        assert connect.writers[0].transport.abort.called

    in_simulated_time(test())


@pytest.mark.parametrize("verifies", [True, False])
def test_generated_certificates_do_not_identify_a_member(verifies: bool) -> None:
    assert Dialler(Mock(config=TlsConfig("", "", verify_clients=verifies))).uses_certificates is verifies


def test_the_reason_of_a_refusal_is_short_and_printable() -> None:
    async def test() -> None:
        dialler = Dialler(connect=Scripted(b"HTTP/1.1 503 \x1b%b\r\n\r\n" % (b"x" * 1000)))
        with pytest.raises(DialError, match=r"^503 x{200}$"):
            await dialler.request(URL, "GET", "/", {}, expect=101)

    in_simulated_time(test())


def test_an_answer_says_how_long_it_took() -> None:
    async def test() -> None:
        assert (await Dialler(connect=Scripted(response(b"[]"))).get(URL, "/members")).seconds > 0

    in_simulated_time(test())


def test_the_host_header_has_the_port_and_the_brackets() -> None:
    async def test() -> None:
        connect = Scripted(response(b"[]"))
        await Dialler(connect=connect).get("http://[::1]:2380", "/members")
        assert b"\r\nHost: [::1]:2380\r\n" in connect.writers[0].write.call_args.args[0]

    in_simulated_time(test())


@pytest.mark.parametrize("status", [202, 307, 503])
def test_only_status_200_is_an_answer(status: int) -> None:
    async def test() -> None:
        dialler = Dialler(connect=Scripted(response(b"[]").replace(b"200", b"%d" % status, 1)))
        with pytest.raises(DialError, match=f"status {status}"):
            await dialler.get(URL, "/members")

    in_simulated_time(test())


def test_an_http_url_is_called_without_tls_even_if_tls_is_configured() -> None:
    async def test() -> None:
        tls = Mock()
        await Dialler(tls, Scripted(response(b"[]"))).get(URL, "/members")
        assert tls.mock_calls == []

    in_simulated_time(test())


def test_a_connection_sends_without_delay_and_detects_a_dead_peer() -> None:
    async def test() -> None:
        connect = Scripted(response(b"[]"))
        await Dialler(connect=connect).get(URL, "/members")
        options = connect.writers[0].get_extra_info("socket").setsockopt.call_args_list
        assert {option.args for option in options} == {
            (socket.IPPROTO_TCP, socket.TCP_NODELAY, 1),
            (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
            (socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, dial.DEAD_AFTER_MS),
        }

    in_simulated_time(test())


@pytest.mark.parametrize("status_line", [b"RTSP/1.0 410 Gone", b"HTTP/1.1 0410 Gone"])
def test_only_an_answer_in_http_has_a_status(status_line: bytes) -> None:
    """Status 410 would stop this member."""

    async def test() -> None:
        with pytest.raises(DialError, match="not HTTP") as failure:
            await Dialler(connect=Scripted(status_line + b"\r\n\r\n")).request(URL, "GET", "/", {}, expect=101)
        assert failure.value.status == 0

    in_simulated_time(test())


def test_a_reset_connection_is_a_failed_call() -> None:
    async def connect(*address: Any, **options: Any) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader = asyncio.StreamReader()
        reader.set_exception(ConnectionResetError(104, "Connection reset by peer"))
        return reader, Mock()

    async def test() -> None:
        dialler = Dialler(connect=connect)
        with pytest.raises(DialError, match="reset by peer"):
            await dialler.get(URL, "/members")
        with pytest.raises(DialError, match="reset by peer"):
            await dialler.request(URL, "GET", "/", {}, expect=101)

    in_simulated_time(test())


@pytest.mark.parametrize("error", [ConnectionResetError, TimeoutError])
def test_closing_a_broken_connection_is_no_error(error: type[OSError]) -> None:
    writer = Mock(asyncio.StreamWriter, wait_closed=AsyncMock(side_effect=error))
    asyncio.run(Connection(Mock(), writer).close(1))
    writer.close.assert_called_once()


def test_the_duration_of_an_answer_begins_with_its_request() -> None:
    async def test() -> None:
        begun = perf_counter()
        answer = await Dialler(connect=Scripted(response(b"[]"))).get(URL, "/members")
        assert 0 <= answer.seconds <= perf_counter() - begun

    in_simulated_time(test())


def test_an_answer_of_another_protocol_is_a_failed_question() -> None:
    async def test() -> None:
        with pytest.raises(DialError, match="not HTTP"):
            await Dialler(connect=Scripted(b"SSH-2.0-OpenSSH\r\n")).get(URL, "/members")

    in_simulated_time(test())


def test_without_tls_peers_need_no_certificates() -> None:
    assert not Dialler().uses_certificates


@pytest.mark.parametrize(
    ("error", "text"),
    [(TimeoutError(110, "Connection timed out"), "Connection timed out"), (TimeoutError(), "no answer in time")],
)
def test_a_timeout_of_the_kernel_is_described_in_its_own_words(error: OSError, text: str) -> None:
    assert dial.describe(error) == text


def test_closing_waits_a_limited_time_until_the_data_is_sent() -> None:
    async def test() -> None:
        clock = asyncio.get_running_loop().time
        begun = clock()
        await Connection(Mock(), Mock(asyncio.StreamWriter, wait_closed=asyncio.Event().wait)).close(3)
        assert clock() - begun == pytest.approx(3)

    in_simulated_time(test())


def test_an_https_url_is_called_with_tls_for_its_host_and_a_limit_for_the_head() -> None:
    async def test() -> None:
        tls, connect = Mock(), AsyncMock(side_effect=ConnectionRefusedError)
        with pytest.raises(DialError):
            await Dialler(tls, connect).get("https://two:1", "/members")
        connect.assert_called_once_with("two", 1, limit=dial.MAX_HEAD_BYTES, ssl=tls.dialling(), server_hostname="two")

    in_simulated_time(test())
