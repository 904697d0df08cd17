"""The harness's client: what it writes down, and that it sends each request once."""

from __future__ import annotations

import asyncio
import json
import random
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from tests.jepsen import client as client_module
from tests.jepsen import connection
from tests.jepsen.client import Client
from tests.jepsen.history import Recorder
from tests.jepsen.scripted_member import (
    NOTHING,
    Reply,
    Request,
    answer,
    cut_stream,
    error,
    event,
    scripted_member,
)
from tests.jepsen.workloads import counter, queue, watch
from tests.support.cluster import HOST, reserved_ports

Work = Callable[[Client], Awaitable[object]]


@pytest.fixture(autouse=True)
def quick_client(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "ANSWER_SECONDS", 1.0)
    monkeypatch.setattr(client_module, "PAUSE_SECONDS", 0.0)
    monkeypatch.setattr(watch, "RETRY_SECONDS", 0.0)


def history(directory: Path, work: Work, *replies: Reply) -> tuple[list[dict[str, Any]], list[Request]]:
    """The lines that this work writes, and the requests that the member gets."""
    recorder = Recorder(directory / "history.jsonl")

    async def main() -> list[Request]:
        async with scripted_member(recorder, *replies) as (client, requests):
            await work(client)
        return requests

    requests = asyncio.run(main())
    recorder.close()
    return read_lines(directory), requests


def read_lines(directory: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in (directory / "history.jsonl").read_text().splitlines()]


async def write(client: Client) -> None:
    await client.write("/register/0", "1")


def test_an_operation_begins_before_its_request_and_ends_after_its_answer(tmp_path: Path) -> None:
    [invoke, ok], [request] = history(tmp_path, write, answer(event("1", 7)))
    assert request == ("PUT /v2/keys/register/0", 1)
    common = {"process": 0, "f": "write", "key": "/register/0", "value": "1", "member": "m1"}
    assert invoke == {"time": invoke["time"], "type": "invoke", **common}
    assert ok == {"time": ok["time"], "type": "ok", **common, "index": 7}
    assert invoke["time"] < ok["time"]


@pytest.mark.parametrize(
    ("reply", "outcome", "reason"),
    [
        (error(101, 412), "fail", "101"),
        (error(300, 500), "info", "server error"),
        (error(101, 503), "info", "server error"),
        (NOTHING, "info", "closed"),
        (Reply(b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{", is_cut=True), "info", "closed"),
        (Reply(b""), "info", "timeout"),
        (Reply(b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{"), "info", "timeout"),
        (Reply(b"HTTP/1.1 404 X\r\nContent-Length: 14\r\n\r\npage not found"), "info", "no JSON object"),
        (answer({"action": "set"}), "info", "no node"),
    ],
)
def test_only_a_refusal_by_the_server_is_a_failure(tmp_path: Path, reply: Reply, outcome: str, reason: str) -> None:
    [_, end], requests = history(tmp_path, write, reply)
    assert end["type"] == outcome
    assert reason in str(end["error"])
    assert len(requests) == 1, "the client must not retry"


def test_a_refused_connection_is_a_failure_because_nothing_was_sent(tmp_path: Path) -> None:
    recorder = Recorder(tmp_path / "history.jsonl")
    with reserved_ports(1) as [port]:
        result = asyncio.run(Client(recorder, "m1", HOST, port).write("/register/0", "1"))
    assert result.outcome == "fail"
    recorder.close()


def test_a_process_ends_with_an_unknown_outcome(tmp_path: Path) -> None:
    async def work(client: Client) -> None:
        for _ in range(5):
            await write(client)

    success = answer(event("1", 7))
    lines, _ = history(tmp_path, work, success, error(105), NOTHING, success, success)
    assert [line["type"] for line in lines[1::2]] == ["ok", "fail", "info", "ok", "ok"]
    assert [line["process"] for line in lines] == [0, 0, 0, 0, 0, 0, 1, 1, 1, 1]


def test_a_late_answer_is_not_taken_for_the_next_one(tmp_path: Path) -> None:
    """After a timeout, the client must not read on in the same connection."""

    async def work(client: Client) -> None:
        await client.write("/register/0", "1")
        await client.write("/register/0", "2")

    lines, _ = history(tmp_path, work, Reply(b"HTTP/1.1 200 OK\r\n"), answer(event("2", 8)))
    assert [(line["type"], line.get("index")) for line in lines[1::2]] == [("info", None), ("ok", 8)]


def test_an_absent_key_has_the_value_null(tmp_path: Path) -> None:
    [_, ok], _ = history(tmp_path, lambda client: client.read("/register/0"), error(100, 404))
    assert (ok["type"], ok["value"], "index" in ok) == ("ok", None, False)


def test_a_broken_watch_keeps_its_events(tmp_path: Path) -> None:
    events = [event("1", 5, key="/watch/0/a"), event(None, 6, "delete", "/watch/0/a")]
    [invoke, ok], [request] = history(
        tmp_path,
        lambda client: watch.watch(client, "/watch/0", 4, 5.0, recursive=True, stream=True),
        cut_stream(*events),
    )
    assert request.line == "GET /v2/keys/watch/0?wait=true&waitIndex=5&recursive=true&stream=true"
    assert invoke["value"] == {"after": 4, "recursive": True, "stream": True}
    assert ok["type"] == "ok"
    assert ok["value"] == {"events": [[5, "set", "/watch/0/a", "1"], [6, "delete", "/watch/0/a", None]]}
    assert ok["error"] == "connection closed"


def test_a_watcher_resumes_after_its_last_event_and_after_lost_history(tmp_path: Path) -> None:
    async def work(client: Client) -> None:
        watcher = watch.Watcher("/watch/0", recursive=True, stream=False)
        for _ in range(4):
            await watcher.step(client, random.Random(1))

    one_event = answer(event("1", 5, key="/watch/0/a"))
    lines, _ = history(tmp_path, work, one_event, NOTHING, error(401, store_index=2000), one_event)
    assert [line["value"]["after"] for line in lines[::2]] == [0, 5, 5, 2000]
    assert [line["type"] for line in lines[1::2]] == ["ok", "ok", "fail", "ok"]


@pytest.mark.parametrize("work", [lambda c: queue.dequeue(c, "/queue/0"), lambda c: counter.add(c, "/counter/0", 2)])
def test_an_operation_with_a_read_writes_once(tmp_path: Path, work: Work) -> None:
    seen = event("3", 5) | {"node": {**event("3", 5)["node"], "nodes": [event("3", 5)["node"]]}}
    [_, end], [read, _] = history(tmp_path, work, answer(seen), error(101, 412))
    assert (end["type"], end["error"]) == ("fail", 101)
    assert read.line.startswith("GET ")
