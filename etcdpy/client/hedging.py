"""A slow request is never cancelled. It stays open while a second flow looks for another way to its result.

A runner waits for one socket at a time, so the waits of the second flow are cut into short steps."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from etcdpy.client.errors import Unavailable
from etcdpy.client.flow import Call, Effect, Exchange, Flow, Overdue, Pending, Receive, Sleep, Source, now
from etcdpy.client.http import ConnectionFailed, timed_out
from etcdpy.client.manager import Manager

T = TypeVar("T")


@dataclass(slots=True)
class Overtaken(Generic[T]):
    """The second flow has ended first."""

    result: T


class _Ended(Exception):
    """Its argument is the result or the failure of the slow request."""


class Race:
    def __init__(self, manager: Manager, slow: Pending, deadline: float) -> None:
        self._manager = manager
        self._slow = slow
        self._deadline = deadline
        self._began = now()

    def against(self, second: Flow[T]) -> Flow[Any]:
        """Returns `Overtaken`, or the result of the slow request. Raises the errors of both."""
        self._manager.pollers += 1
        try:
            return Overtaken((yield from self._run(second)))
        except _Ended as ended:
            if isinstance(outcome := ended.args[0], ConnectionFailed):
                raise outcome from None
            return outcome
        finally:
            self._manager.pollers -= 1
            second.close()
            self._slow.close()

    def _run(self, second: Flow[T]) -> Flow[T]:
        try:
            effect = next(second)
            while True:
                try:
                    result = yield from self._perform(effect)
                except ConnectionFailed as failure:
                    effect = second.throw(failure)
                else:
                    effect = second.send(result)
        except StopIteration as end:
            self._give_up()
            value: T = end.value
            return value
        except Unavailable:
            yield from self._await_slow(max(self._deadline - now(), 0.0))
            self._give_up()
            raise

    def _give_up(self) -> None:
        if self._slow.endpoint.failed_at and self._slow.silent_since <= self._began:
            self._manager.lost(self._slow.endpoint, timed_out())

    def _perform(self, effect: Effect) -> Flow[object]:
        if isinstance(effect, Sleep):
            yield from self._await_slow(effect.seconds)
            return None
        if isinstance(effect, Receive):
            return (yield from self._await_both(effect.stream, effect.seconds))
        assert isinstance(effect, Exchange | Call)
        yield from self._await_slow(0.0)
        step = min(effect.first_byte, self._manager.poll_seconds)
        try:
            return (yield effect._replace(first_byte=step, lingers=True))
        except Overdue as overdue:
            pending = overdue.pending
        is_passed_on = False
        try:
            seconds = min(effect.first_byte - step, self._deadline - now())
            if (result := (yield from self._await_both(pending, seconds))) is not None:
                return result
            is_passed_on = effect.lingers
            raise Overdue(pending) if is_passed_on else timed_out()
        finally:
            if not is_passed_on:
                pending.close()

    def _await_both(self, other: Source, seconds: float) -> Flow[object]:
        deadline = now() + seconds
        while True:
            yield from self._await_slow(0.0)
            result = yield Receive(other, max(min(self._manager.poll_seconds, deadline - now()), 0.0))
            if result is not None or now() >= deadline:
                return result

    def _await_slow(self, seconds: float) -> Flow[None]:
        try:
            result = yield Receive(self._slow, seconds)
        except ConnectionFailed as failure:
            raise _Ended(failure) from None
        if result is not None:
            raise _Ended(result)
