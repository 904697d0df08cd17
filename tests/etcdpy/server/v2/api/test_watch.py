"""Watches over real loopback sockets."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import json
import select
from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import Mock

import pytest

from cluster.state_machine import Position
from etcdpy.server.http.output import MANY_POLLS
from etcdpy.server.http.wire import Framing
from etcdpy.server.process import memory
from etcdpy.server.v2.api import watch
from etcdpy.server.v2.api.render import event_body
from etcdpy.server.v2.auth.access_control import make_access_control
from etcdpy.server.v2.auth.model import Permissions, Role
from etcdpy.server.v2.commands import Access, OnBehalf, RolePut, Set, Watch
from etcdpy.server.v2.service import Service
from etcdpy.server.v2.store.event import Event
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v2.store.watcher import BACKLOG_BYTES, BACKLOG_LIMIT
from tests.support.http_fakes import START_NS, Api, FakeNode, Watching, parse_answer, run
from tests.support.steps import new_work, use_up_the_budget
from tests.support.waiting import until

END = b"0\r\n\r\n"


@contextlib.asynccontextmanager
async def watching(api: Api, query: str, key: str = "/v2/keys/a", version: str = "1.1") -> AsyncIterator[Watching]:
    async with api.connected() as (reader, writer):
        writer.write(f"GET {key}?wait=true{query} HTTP/{version}\r\nHost: x\r\n\r\n".encode())
        yield Watching(reader, writer)


def test_the_head_is_sent_before_the_first_event() -> None:
    async def scenario(api: Api) -> None:
        await api.ask("PUT", "/v2/keys/b", "value=0")
        async with watching(api, "") as client:
            answer = parse_answer((await client.head())[:-4])
            assert [name for name, _ in answer.headers[3:]] == [
                "Content-Type",
                "X-Etcd-Cluster-Id",
                "X-Etcd-Index",
                "X-Raft-Index",
                "X-Raft-Term",
                "Date",
                "Transfer-Encoding",
            ]
            assert (answer.header("X-Etcd-Index"), answer.header("Transfer-Encoding")) == ("1", "chunked")
            await api.ask("PUT", "/v2/keys/a", "value=1")
            event = await client.event()
            assert (event["action"], event["node"]["modifiedIndex"]) == ("set", 2)

    run(scenario)


def test_the_connection_can_be_used_after_a_long_poll() -> None:
    async def scenario(api: Api) -> None:
        async with watching(api, "") as client:
            await client.head()
            await api.ask("PUT", "/v2/keys/a", "value=1")
            await client.event()
            assert await client.reader.readexactly(5) == END
            client.writer.write(b"GET /version HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
            assert (await client.rest()).startswith(b"HTTP/1.1 200 OK")
        assert api.store.hub.count == 0

    run(scenario)


def test_one_write_ends_many_long_polls_and_their_connections_go_on() -> None:
    async def scenario(api: Api) -> None:
        async with contextlib.AsyncExitStack() as stack:
            clients = [await stack.enter_async_context(watching(api, "")) for _ in range(MANY_POLLS + 10)]
            for client in clients:
                await client.head()
                client.writer.write(b"GET /v2/keys/missing HTTP/1.1\r\nHost: x\r\n\r\n")
            await api.ask("PUT", "/v2/keys/a", "value=1")
            for client in clients:
                assert (await client.event())["node"]["value"] == "1"
                assert await client.reader.readexactly(5) == END
                assert (await client.head()).startswith(b"HTTP/1.1 404")

    run(scenario)


def test_a_stream_continues_after_an_event() -> None:
    async def scenario(api: Api) -> None:
        async with watching(api, "&stream=true&recursive=true") as client:
            await client.head()
            for number in range(5):
                await api.ask("PUT", f"/v2/keys/a/{number}", "value=1")
                assert (await client.event())["node"]["key"] == f"/a/{number}"
            assert api.store.hub.count == 1

    run(scenario)


def test_past_events_are_sent_immediately() -> None:
    async def scenario(api: Api) -> None:
        for value in "123":
            await api.ask("PUT", "/v2/keys/a", f"value={value}")
        async with watching(api, "&waitIndex=2") as client:
            head = parse_answer((await client.head())[:-4])
            assert head.header("X-Etcd-Index") == "3"
            assert (await client.event())["node"]["value"] == "2"
        async with watching(api, "&waitIndex=2&stream=true") as client:
            await client.head()
            assert [(await client.event())["node"]["value"] for _ in range(2)] == ["2", "3"]
            await api.ask("PUT", "/v2/keys/a", "value=4")
            assert (await client.event())["node"]["value"] == "4"

    run(scenario)


def test_a_watch_of_deleted_events_is_an_error() -> None:
    async def scenario(api: Api) -> None:
        for _ in range(1003):
            api.node.propose((*("/a", "1", False, None, False), 1), lambda result: None)
        async with watching(api, "&waitIndex=3") as client:
            head = await client.head()
            assert head.startswith(b"HTTP/1.1 400 Bad Request")
            assert b"\r\nX-Etcd-Index: 1003\r\n" in head
            length = int(head.partition(b"Content-Length: ")[2].partition(b"\r")[0])
            body = json.loads(await client.reader.readexactly(length))
        assert (body["errorCode"], body["cause"]) == (401, "the requested history has been cleared [4/3]")

    run(scenario)


@pytest.mark.parametrize("query", ["", "&stream=true", "&recursive=true"])
def test_the_watch_of_a_disconnected_client_ends_immediately(query: str) -> None:
    async def scenario(api: Api) -> None:
        async with watching(api, query) as client:
            await client.head()
            assert api.store.hub.count == 1
        await until(lambda: api.store.hub.count == 0)

    run(scenario)


@pytest.mark.parametrize("query", ["", "&stream=true"])
def test_a_client_that_closes_its_sending_side_ends_its_watch(query: str) -> None:
    async def scenario(api: Api) -> None:
        async with watching(api, query) as client:
            await client.head()
            client.writer.write_eof()
            await until(lambda: api.store.hub.count == 0)
            await client.rest()

    run(scenario)


def test_http_1_0_gets_no_chunks() -> None:
    async def scenario(api: Api) -> None:
        async with watching(api, "", version="1.0") as client:
            head = await client.head()
            assert head.startswith(b"HTTP/1.0 200 OK\r\n")
            assert b"chunked" not in head
            await api.ask("PUT", "/v2/keys/a", "value=1")
            assert json.loads(await client.rest())["node"]["value"] == "1"

    run(scenario)


async def stop_reading(api: Api, client: Watching) -> None:
    """Fills the buffers towards the client, until events queue in the watcher."""
    await client.head()
    client.reader._transport.pause_reading()  # type: ignore[attr-defined]
    watcher = next(iter(api.store.hub._all()))
    value = "x" * 100_000

    def paused() -> bool:
        api.node.propose(("/a", value, False, None, False, 1), lambda result: None)
        return watcher._paused

    await until(paused)


def overflow(api: Api) -> None:
    for _ in range(BACKLOG_LIMIT + 1):
        api.node.propose(("/a", "y" * (BACKLOG_BYTES // BACKLOG_LIMIT), False, None, False, 1), lambda result: None)


def test_a_slow_reader_gets_all_events_when_it_continues() -> None:
    async def scenario(api: Api) -> None:
        async with watching(api, "&stream=true") as client:
            await stop_reading(api, client)
            client.reader._transport.resume_reading()  # type: ignore[attr-defined]
            last = api.store.index
            seen = [(await client.event())["node"]["modifiedIndex"] for _ in range(last)]
            assert seen == list(range(1, last + 1))
            await api.ask("PUT", "/v2/keys/a", "value=1")
            assert (await client.event())["node"]["value"] == "1"

    run(scenario)


def test_a_client_that_reads_too_slowly_is_disconnected() -> None:
    async def scenario(api: Api) -> None:
        async with watching(api, "&stream=true") as client:
            await stop_reading(api, client)
            overflow(api)
            assert api.store.hub.count == 0
            client.reader._transport.resume_reading()  # type: ignore[attr-defined]
            with contextlib.suppress(ConnectionResetError):
                assert b'"value":"yy' not in await client.rest()

    run(scenario)


def test_a_watching_client_that_never_reads_is_disconnected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(memory, "STALL_SECONDS", 0.1)

    async def scenario(api: Api) -> None:
        async with watching(api, "&stream=true") as client:
            await stop_reading(api, client)
            await until(lambda: api.store.hub.count == 0)

    run(scenario)


def test_with_quirks_the_connection_of_a_slow_reader_stays_open() -> None:
    async def scenario(api: Api) -> None:
        async with watching(api, "&stream=true") as client:
            await stop_reading(api, client)
            overflow(api)
            client.reader._transport.resume_reading()  # type: ignore[attr-defined]
            assert (await client.event())["action"] == "set"
            assert not client.reader.at_eof()

    run(scenario, v2_quirks=True)


@pytest.mark.plain
def test_an_event_for_several_watchers_is_encoded_once(monkeypatch: pytest.MonkeyPatch) -> None:
    rendered: list[bytes] = []

    def counted(event: Event) -> bytes:
        rendered.append(event_body(event))
        return rendered[-1]

    monkeypatch.setattr(watch, "event_body", counted)

    async def scenario(api: Api) -> None:
        rendered.clear()
        async with contextlib.AsyncExitStack() as stack:
            clients = [await stack.enter_async_context(watching(api, "")) for _ in range(20)]
            for client in clients:
                await client.head()
            await api.ask("PUT", "/v2/keys/a", "value=1")
            assert [(await client.event())["node"]["value"] for client in clients] == ["1"] * 20
        assert len(rendered) == 1

    run(scenario)


@pytest.mark.parametrize("query", ["", "&stream=true"])
def test_a_revoked_watch_gets_no_further_events_of_the_same_batch(query: str) -> None:
    async def scenario(api: Api) -> None:
        machine = api.node.machine
        machine.auth.put_user("root", "hash", None, None, None, True)
        machine.auth.enable(guest_is_open=True)
        async with watching(api, query) as client:
            await client.head()
            nothing_for_guests = RolePut("guest", (None, None), None, (("/*",), ("/*",)))
            closes = OnBehalf(Access("root", "", False, True), nothing_for_guests)
            secret = OnBehalf(Access("root", "/a", False, True), Set("/a", "secret", False, None, False))
            results = machine.apply([closes, secret], Position(9, 2, START_NS))
            assert [type(result) for result in results] == [Role, Event]
            assert await client.rest() == END

    run(scenario)


@pytest.mark.plain
def test_a_watch_is_refused_if_its_permission_was_just_revoked(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(api: Api) -> None:
        def decide_then_let_other_tasks_run(future: Any, answer: Any) -> None:
            future.set_result(answer)
            api.node.machine.auth.put_role(Role("guest", Permissions(), None, Permissions(("/*",), ("/*",))))

        monkeypatch.setattr("etcdpy.server.v2.api.keys.resolve", decide_then_let_other_tasks_run)
        api.node.machine.auth.put_user("root", "hash", None, None, None, True)
        api.node.machine.auth.enable(guest_is_open=True)
        async with watching(api, "&stream=true") as client:
            assert b" 401 Unauthorized" in await client.head()
        assert api.store.hub.count == 0

    run(scenario)


READ = b"GET /v2/keys/a HTTP/1.1\r\nHost: localhost\r\n\r\n"
POLL = READ.replace(b"/a", b"/a?wait=true")


def test_requests_behind_a_long_poll_wait_until_its_whole_entry_is_applied() -> None:
    async def scenario(api: Api) -> None:
        async with api.connected() as (reader, writer):
            writer.write(POLL + READ + POLL)
            client = Watching(reader, writer)
            await client.head()
            api.node.machine.apply([Set("/a", value, False, None, False) for value in "12"], Position(9, 2, START_NS))
            assert (await client.event())["node"]["value"] == "1"
            assert await client.head() == END
            await client.head()
            assert json.loads(await reader.readline())["node"]["value"] == "2"
            await client.head()
            assert api.store.hub.count == 1

    run(scenario)


@pytest.mark.parametrize("together", [True, False])
def test_requests_behind_long_polls_have_a_common_limit(monkeypatch: pytest.MonkeyPatch, together: bool) -> None:
    monkeypatch.setattr(memory, "UNPARSED_BYTES", 3 * len(READ))

    async def scenario(api: Api) -> None:
        async with api.connected() as one, api.connected() as other:
            oldest, newest = Watching(*one), Watching(*other)
            for client in (oldest, newest):
                client.writer.write(POLL + 2 * READ if together else POLL)
                await client.head()
                client.writer.write(b"" if together else 2 * READ)
            assert await oldest.rest() == b""
            await api.ask("PUT", "/v2/keys/a", "value=1")
            assert (await newest.event())["node"]["value"] == "1"

    run(scenario)


def test_a_long_poll_that_begins_after_its_client_has_left_does_not_stay() -> None:
    async def scenario(api: Api) -> None:
        held = api.node.held = []
        async with api.connected() as (reader, writer):
            writer.write(READ.replace(b"/a", b"/a?quorum=true") + POLL)
            writer.write_eof()
            await until(lambda: bool(held))
            await api.ask("GET", "/version")  # by now, the server has seen the end
            held.pop()()
            assert (await Watching(reader, writer).rest()).startswith(b"HTTP/1.1 404")
            await until(lambda: api.store.hub.count == 0)

    run(scenario)


def test_a_client_that_sends_no_more_gets_past_events_and_the_answers_after_them() -> None:
    async def scenario(api: Api) -> None:
        await api.ask("PUT", "/v2/keys/a", "value=1")
        held = api.node.held = []
        slow = READ.replace(b"/a", b"/a?quorum=true")
        async with api.connected() as (reader, writer):
            writer.write(slow + POLL.replace(b"true", b"true&waitIndex=1") + slow)
            writer.write_eof()
            for _ in range(2):
                await until(lambda: held)
                await api.ask("GET", "/version")
                held.pop()()
            assert (await Watching(reader, writer).rest()).count(b"HTTP/1.1 200") == 3

    run(scenario)


def test_an_answered_long_poll_needs_no_garbage_collection() -> None:
    async def scenario(api: Api) -> None:
        def polls() -> int:
            return sum(type(one) is watch.WatchPoll for one in gc.get_objects())

        before = polls()
        async with watching(api, "") as client:
            await client.head()
            assert polls() == before + 1
            await api.ask("PUT", "/v2/keys/a", "value=1")
            await until(lambda: polls() == before)

    gc.disable()
    try:
        run(scenario)
    finally:
        gc.enable()


def test_a_watch_in_http_1_0_ends_with_its_connection_even_with_keep_alive() -> None:
    """It has neither a length nor chunks."""

    async def scenario(api: Api) -> None:
        api.store.set("/a", "1", False, None, False, 0)
        answer = await api.raw(b"GET /v2/keys/a?wait=true&waitIndex=1 HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
        assert json.loads(parse_answer(answer).body)["node"]["value"] == "1"

    run(scenario)


def test_the_access_control_forgets_a_stream_that_has_ended() -> None:
    async def scenario() -> None:
        node, client = FakeNode(store := Store()), Mock()
        access_control = make_access_control(node.machine.auth, Mock(), lambda: 0.0)
        asked = Watch("/a", False, True, 0, Access("", "/a", False, False))
        sending = asyncio.create_task(
            watch.WatchStream(Service(node, store), access_control, asked, new_work()).send(client, Framing())
        )
        await asyncio.sleep(0)
        sending.cancel()
        await asyncio.wait([sending])
        node.machine.auth.put_user("root", "hash", None, None, None, True)
        node.machine.auth.enable(guest_is_open=False)
        client.write.assert_not_called()

    asyncio.run(scenario())


def test_watchers_with_different_http_versions_get_the_same_event_in_their_own_form() -> None:
    async def scenario(api: Api) -> None:
        async with watching(api, "", version="1.0") as old, watching(api, "") as new:
            await old.head()
            await new.head()
            await api.ask("PUT", "/v2/keys/a", "value=1")
            assert json.loads(await old.rest()) == await new.event()

    run(scenario)


@pytest.mark.parametrize(("query", "size"), [("", 100_000), ("&stream=true", 100_000), ("&stream=true", 1)])
def test_large_events_and_bursts_wait_for_their_turn_and_keep_their_order(query: str, size: int) -> None:
    """Writing them to each of a thousand watchers at once would cause an election."""

    async def scenario(api: Api) -> None:
        values = ["x" * size, *map(str, range(300)), "y" * size]
        async with watching(api, query) as client:
            await client.head()
            use_up_the_budget()
            for value in values:
                api.store.set("/a", value, False, None, False, 0)
            assert select.select([client.writer.get_extra_info("socket")], [], [], 0)[0] == []
            for value in values if query else values[:1]:
                assert (await client.event())["node"]["value"] == value

    run(scenario)


def test_a_burst_that_is_longer_than_the_queue_goes_to_the_socket() -> None:
    async def scenario(api: Api) -> None:
        count = (BACKLOG_BYTES >> 10) + 1500
        async with watching(api, "&stream=true&recursive=true") as client:
            await client.head()
            use_up_the_budget()
            for number in range(count):
                api.store.set(f"/a/{number}", "", False, None, False, 0)
            assert api.store.hub.count == 1

    run(scenario)
