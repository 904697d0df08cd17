"""A copy is as old as the last proof that it is current."""

from __future__ import annotations

import contextlib
from typing import Any

import pytest

from etcdpy.client.endpoints import Endpoint
from etcdpy.client.flow import Effect, Exchange, Flow, Open, Receive
from etcdpy.client.http import Answer, ConnectionFailed, Request
from etcdpy.client.session import Session
from etcdpy.registry import freshness
from etcdpy.registry.freshness import Freshness
from tests.etcdpy.client.script import BROKEN, SILENT, Reply, answer


class Stream:
    answer = Answer()

    def __init__(self, session: Session) -> None:
        [self.endpoint] = session.endpoints.known

    def close(self) -> None:
        pass


class Member:
    """Answers questions with the store's index, and sends events at given times. Its clock jumps from effect to
    effect."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.time = 1000.0
        self.session = Session("http://a:2379", None, None, 5.0)
        self.events: list[tuple[float, bytes | ConnectionFailed]] = []
        self.reply: Reply = answer({"errorCode": 100}, 404, index=7)
        self.questions: list[float] = []
        monkeypatch.setattr(freshness, "now", lambda: self.time)

    def copy(self) -> tuple[Freshness, Stream]:
        return Freshness(self.session, "/services/web"), Stream(self.session)

    def wait(self, copy: Freshness, stream: Stream, seconds: float = 600.0) -> bytes | None:
        """Returns the next event, or None after this time."""
        flow = copy.observe(self.watch(stream))
        deadline = self.time + seconds
        try:
            effect = next(flow)
            while not isinstance(effect, Receive) or self.events or self.time + effect.seconds < deadline:
                effect = self._answer(flow, effect)
        except StopIteration as end:
            line: bytes | None = end.value
            return line
        self.time = deadline
        return None

    def watch(self, stream: Stream, seconds: float = 15.0) -> Flow[Any]:
        try:
            return (yield Receive(stream, seconds))
        except ConnectionFailed:
            return b"from another stream"

    def _answer(self, flow: Flow[Any], effect: Effect) -> Effect:
        if isinstance(effect, Exchange):
            self.questions.append(self.time)
            return flow.throw(self.reply) if isinstance(self.reply, ConnectionFailed) else flow.send(self.reply)
        assert isinstance(effect, Receive)
        until = self.time + effect.seconds
        if self.events and self.events[0][0] <= until:
            self.time, line = max(self.events[0][0], self.time), self.events.pop(0)[1]
            return flow.throw(line) if isinstance(line, ConnectionFailed) else flow.send(line)
        self.time = until + 0.001
        return flow.send(None)


@pytest.fixture
def member(monkeypatch: pytest.MonkeyPatch) -> Member:
    return Member(monkeypatch)


def test_a_silent_watch_is_confirmed_every_two_seconds(member: Member) -> None:
    copy, stream = member.copy()
    member.wait(copy, stream, 10.5)
    assert 5 <= len(member.questions) <= 6
    assert copy.current_at == member.questions[-1]


def test_the_question_is_a_small_quorum_read_that_needs_only_the_permission_for_the_directory(member: Member) -> None:
    copy, stream = member.copy()
    question = next(copy.observe(member.watch(stream)))
    assert isinstance(question, Exchange)
    assert (question.request.target, question.seconds) == ("/v2/keys/services/web/_?quorum=true", 5)


def test_the_copy_is_not_current_before_the_event_has_arrived(member: Member) -> None:
    copy, stream = member.copy()
    member.events = [(member.time + 0.01, b"an event")]
    assert member.wait(copy, stream) == b"an event"
    assert copy.current_at == 0
    copy.delivered(6)
    assert copy.current_at == 0
    copy.delivered(7)
    assert copy.current_at == member.questions[0]


@pytest.mark.parametrize("end", [BROKEN, b""])
def test_after_the_end_of_a_stream_the_watch_does_not_go_on(member: Member, end: bytes | ConnectionFailed) -> None:
    """The cluster may have lost its data, and the watch may not notice it."""
    copy, stream = member.copy()
    member.events = [(member.time + 1, end)]
    with pytest.raises(ConnectionFailed):
        member.wait(copy, stream)


def test_copies_of_one_client_share_the_answers(member: Member) -> None:
    copies = [member.copy() for _ in range(10)]
    for copy, stream in copies:
        member.wait(copy, stream, 0.05)
    assert len(member.questions) == 1
    assert {copy.current_at for copy, _ in copies} == {*member.questions}


def test_a_shared_answer_is_used_before_it_is_old(member: Member) -> None:
    """Otherwise the copy that asks later than the others would always be a second older."""
    first, last = member.copy(), member.copy()
    member.wait(*first, 0.9)
    member.wait(*last, 1.1)
    member.wait(*first, 0.1)
    member.wait(*last, 0.6)
    assert last[0].current_at == member.questions[-1] > member.questions[0]


def test_an_unanswered_question_ends_the_watches_of_all_copies(member: Member) -> None:
    """The next question may be answered over a new connection. But the old ones may all be dead."""
    copies = [member.copy() for _ in range(2)]
    for copy, stream in copies:
        member.wait(copy, stream, 1)
    member.reply = SILENT
    with pytest.raises(ConnectionFailed):
        member.wait(*copies[0])
    member.reply = answer({"errorCode": 100}, 404, index=7)
    with pytest.raises(ConnectionFailed):
        member.wait(*copies[1])


NOT_SENT = ConnectionFailed("too many requests at the same time", sent=False, silent=True)


@pytest.mark.parametrize("reply", [answer({"message": "no leader"}, 503), NOT_SENT])
def test_without_a_proof_the_watch_ends_after_some_seconds(member: Member, reply: Reply) -> None:
    copy, stream = member.copy()
    member.reply = reply
    begin = member.time
    with pytest.raises(ConnectionFailed):
        member.wait(copy, stream)
    assert 10 < member.time - begin < 12
    assert len(member.questions) < 25
    assert stream.endpoint.failed_at == member.time, "the next watch begins at another member"
    assert copy.current_at == 0


def test_a_slow_answer_is_shared_and_counts_from_its_question(member: Member) -> None:
    """The answer has the status 200, because a client has written the key of the question."""
    copy, stream = member.copy()
    flow, asked = copy.observe(member.watch(stream)), member.time
    next(flow)
    other = member.copy()
    member.wait(*other, 3)
    flow.send(answer({}, 200))
    flow.send(None)
    assert (copy.current_at, member.questions) == (asked, [])


def test_the_answer_of_one_member_proves_nothing_about_another(member: Member) -> None:
    copy, stream = member.copy()
    member.events = [(member.time + 0.01, b"an event")]
    member.wait(copy, stream)
    moved = Stream(member.session)
    moved.endpoint = Endpoint("http://b:2379")
    member.reply = NOT_SENT
    member.wait(copy, moved, 0.1)
    assert (copy.current_at, len(member.questions)) == (0, 2)


def test_a_server_with_short_streams_may_end_them(member: Member) -> None:
    member.session.has_short_streams = True
    member.events = [(member.time + 1, b"")]
    assert member.wait(*member.copy()) == b""


def test_a_stream_that_fails_to_open_also_ends_the_watch(member: Member) -> None:
    copy, stream = member.copy()

    def opening() -> Flow[None]:
        with contextlib.suppress(ConnectionFailed):
            yield Open(stream.endpoint, Request("GET", "/"), 1.0)

    flow = copy.observe(opening())
    next(flow)
    with pytest.raises(ConnectionFailed):
        flow.throw(BROKEN)


def test_a_short_wait_of_the_watch_stays_short(member: Member) -> None:
    copy, stream = member.copy()
    assert next(copy.observe(member.watch(stream, 0.1))) == Receive(stream, 0.1)


def test_a_confirmed_stream_is_replaced_only_after_five_minutes(member: Member) -> None:
    begin = member.time
    member.wait(*member.copy())
    assert 300 <= member.time - begin < 303
