"""One member without sockets that gives prepared answers in their order. It is for recipes and watches."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple
from urllib.parse import parse_qs

from etcdpy.client.flow import Effect, Flow, Open, Receive, Sleep
from etcdpy.client.http import Answer, ConnectionFailed
from etcdpy.client.session import Session
from tests.etcdpy.client.script import SILENT, Asked, Reply, Script, answer

Fields = dict[str, Any]
END = b""


@dataclass
class Lines:
    """A stream. None is a time of silence."""

    answer: Answer
    left: list[Fields | bytes | ConnectionFailed | None]
    is_open: bool = True

    def close(self) -> None:
        self.is_open = False


class Slow(NamedTuple):
    reply: Reply
    seconds: float


Step = Reply | Lines | Slow | Callable[[], Reply | Slow]


def stream(*lines: Fields | bytes | ConnectionFailed | None, index: int = 7, status: int = 200) -> Lines:
    return Lines(answer({}, status, index=index), [*lines])


def file(key: str, value: str, created: int = 3, modified: int = 5, **more: int) -> Fields:
    return {"key": key, "value": value, "createdIndex": created, "modifiedIndex": modified, **more}


def directory(key: str, *nodes: Fields) -> Fields:
    return {"key": key, "dir": True, "nodes": nodes}


def found(node: Fields, index: int = 7) -> Answer:
    """The answer to a read or a write."""
    return answer({"action": "get", "node": node}, index=index)


def refusal(code: int, index: int = 7) -> Answer:
    return answer({"errorCode": code, "index": index}, 400, index=index)


GONE, CHANGED, EXISTS, DENIED = map(refusal, (100, 101, 105, 110))


class Dialogue(Script):
    """A request after the last step fails the test. So does a read without a quorum, because its answer may be old."""

    def __init__(self, *steps: Step) -> None:
        super().__init__(lambda url: SILENT)
        self.session = Session("http://a:2379", None, None, 5.0, learns=False)
        self.steps = [*steps]
        self._began = self.time

    @property
    def seconds(self) -> float:
        """The simulated time so far."""
        return round(self.time - self._began, 3)

    @property
    def requests(self) -> list[str]:
        """For example `PUT /a value=1`."""
        return [f"{one.method} {one.target.removeprefix('/v2/keys')} {one.body}".strip() for _, one in self.asked]

    @property
    def written(self) -> list[str]:
        """The values of all writes."""
        return [value for _, request in self.asked for value in parse_qs(request.body).get("value", ())]

    def at(self, seconds: float, question: Callable[[], object]) -> object:
        """Advances the clock to this time, and asks."""

        def pause() -> Flow[object]:
            yield Sleep(seconds - self.seconds)
            return question()

        return self.play(pause())

    def _perform(self, effect: Effect) -> object:
        assert effect.seconds >= 0
        if isinstance(effect, Sleep):
            return super()._perform(effect)
        if isinstance(effect, Receive):
            return self._receive(effect)
        request = effect.request
        self.asked.append(Asked(effect.endpoint.url, request))
        assert request.writes or isinstance(effect, Open) or "quorum=true" in request.target
        assert self.steps, self.requests
        step = self.steps.pop(0)
        reply = step() if callable(step) else step
        if isinstance(reply, Slow):
            self.time += min(reply.seconds, effect.seconds)
            return reply.reply
        return reply

    def _receive(self, effect: Receive) -> object:
        lines: object = effect.stream
        assert isinstance(lines, Lines)
        assert lines.is_open
        line = lines.left.pop(0)
        if line is None:
            self.time += effect.seconds
        return json.dumps(line).encode() if isinstance(line, dict) else line
