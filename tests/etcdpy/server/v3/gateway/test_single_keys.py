"""Requests for single keys get the same answers with and without the fast lane."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable

import pytest

from cluster.errors import RequestTimeout
from etcdpy.server.v3.commands import AlarmKind
from tests.support.http_fakes import Api, FakeNode, parse_answer, run

KEYS = ("YQ==", "YR==", "YWI=", "/+/+", "YQ", "YQ=", "YWFh==", "Y===", "")
VALUES = ("eA==", "", "eA", "A" * 4000, "A" * 60_000)


async def ask(api: Api, method: str, body: str) -> tuple[int, bytes]:
    """Without `Connection: close`, which would leave the fast lane."""
    async with api.connected() as (reader, writer):
        writer.write(f"POST /v3/kv/{method} HTTP/1.1\r\nHost: localhost\r\n".encode() + _with_length(body))
        head = await reader.readuntil(b"\r\n\r\n")
        length = re.search(rb"Content-Length: (\d+)", head)
        rest = await (reader.readexactly(int(length[1])) if length else reader.readuntil(b"\r\n0\r\n\r\n"))
    answer = parse_answer(head + rest)
    return answer.status, answer.body


def _with_length(body: str) -> bytes:
    return f"Content-Length: {len(body)}\r\n\r\n{body}".encode()


def become_learner(node: FakeNode) -> None:
    [own] = node.membership.members
    node.membership.load([node.membership.cluster_id, [list(own._replace(is_learner=True))], []])


STATES: dict[str, Callable[[FakeNode], object]] = {
    "normal": lambda node: None,
    "later term": lambda node: setattr(node, "status", node.status._replace(term=9, lead=7)),
    "no leader": lambda node: setattr(node, "failure", RequestTimeout()),
    "alarm": lambda node: node.state.v3.alarms.add((1, AlarmKind.NOSPACE)),
    "users": lambda node: setattr(node.state.v3.auth, "enabled", True),
    "users in v2": lambda node: setattr(node.state.v2.auth, "enabled", True),
    "learner": become_learner,
}


@pytest.mark.long
@pytest.mark.parametrize("prepare", STATES.values(), ids=STATES)
def test_both_ways_give_the_same_answers(prepare: Callable[[FakeNode], object]) -> None:
    ways = []

    async def scenario(api: Api) -> None:
        prepare(api.node)
        answers = []
        for value in VALUES:
            for key in KEYS:
                answers.append(await ask(api, "range", f'{{"key":"{key}"}}'))
                answers.append(await ask(api, "put", f'{{"key": "{key}", "value": "{value}"}}'))
        ways.append(answers)

    run(scenario, quota_backend_bytes=100_000)
    assert ways[0] == ways[1]


def test_a_read_is_refused_if_authentication_begins_while_it_waits() -> None:
    async def scenario(api: Api) -> None:
        api.node.held = []
        answer = asyncio.create_task(ask(api, "range", '{"key":"YQ=="}'))
        async with asyncio.timeout(10):
            while not api.node.held:  # noqa: ASYNC110
                await asyncio.sleep(0)
        api.node.state.v3.auth.enabled = True
        api.node.held.pop()()
        assert b"user name is empty" in (await answer)[1]

    run(scenario)
