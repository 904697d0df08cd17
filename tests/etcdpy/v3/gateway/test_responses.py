"""Large answers don't stop the event loop."""

from __future__ import annotations

import asyncio

import pytest

from etcdpy.http.responses import Response
from etcdpy.v3.gateway.messages import RANGE_ANSWER
from etcdpy.v3.gateway.responses import MAX_LARGE_ANSWERS, Responder
from etcdpy.v3.store.record import Record
from tests.support.simulated_time import in_simulated_time


@pytest.mark.parametrize(("count", "keys_only"), [(5000, False), (5001, True)])
def test_other_work_goes_on_while_a_large_range_is_encoded(count: int, keys_only: bool) -> None:
    records = [Record(b"%d" % number, b"x", 2, 2, 1, 0) for number in range(count)]
    answer = {"kvs": records, "count": count, "keys_only": keys_only}
    responses: list[Response] = []

    async def turns() -> int:
        responder = Responder()
        for _ in range(2):
            responder.respond(RANGE_ANSWER, answer, responses.append)
        counted = 0
        while len(responses) < 2:
            counted += 1
            await asyncio.sleep(0)
        return counted

    assert asyncio.run(turns()) >= 10, "one answer after the other"
    assert [response.body.decode() for response in responses] == 2 * [RANGE_ANSWER.encode(answer)]


def test_only_a_limited_number_of_large_answers_wait() -> None:
    answer = {"kvs": [Record(b"a", b"x", 2, 2, 1, 0)] * 5000, "keys_only": False}

    async def immediate_statuses() -> list[int]:
        responder = Responder()
        responses: list[Response] = []
        for _ in range(MAX_LARGE_ANSWERS + 1):
            responder.respond(RANGE_ANSWER, answer, responses.append)
        return [response.status for response in responses]

    assert asyncio.run(immediate_statuses()) == [429]


def test_each_large_answer_goes_once_to_its_own_client(caplog: pytest.LogCaptureFixture) -> None:
    answers = [{"kvs": [Record(key, b"x", 2, 2, 1, 0)] * 1500, "keys_only": False} for key in (b"a", b"b")]
    responses: list[list[Response]] = [[], []]

    async def scenario() -> None:
        responder = Responder()
        for answer, own in zip(answers, responses, strict=True):
            responder.respond(RANGE_ANSWER, answer, own.append)
        for _ in range(20):
            await asyncio.sleep(0)

    in_simulated_time(scenario())
    assert [[one.body.decode() for one in own] for own in responses] == [[RANGE_ANSWER.encode(one)] for one in answers]
    assert not caplog.records
