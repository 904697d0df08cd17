"""The choice of a member for each request, and when a request may be repeated."""

from __future__ import annotations

import pytest

from etcdpy.client import Client, EtcdError, Unavailable, UnknownOutcome, cluster
from etcdpy.client.http import Request
from etcdpy.client.session import Session
from tests.etcdpy.client.relay import Relay
from tests.etcdpy.client.script import BROKEN, REFUSED, SILENT, Reply, Script, answer, members

A, B, C = "http://a:2379", "http://b:2379", "http://c:2379"
GET = Request("GET", "/v2/keys/k")
PUT = Request("PUT", "/v2/keys/k", "value=1")
FINE = answer({"node": {}})


def session(*urls: str, timeout: float = 0.3) -> Session:
    return Session(urls, None, None, timeout)


@pytest.mark.parametrize("failure", [REFUSED, BROKEN, SILENT])
def test_a_read_goes_to_the_next_member(failure: Reply) -> None:
    first: list[str] = []

    def reply(url: str) -> Reply:
        first.append(url)
        return failure if url == first[0] else FINE

    script = Script(reply)
    assert script.play(session(A, B).ask(GET)) is FINE
    assert sorted(script.urls) == [A, B]


def test_a_write_that_did_not_leave_goes_to_the_next_member() -> None:
    first: list[str] = []

    def reply(url: str) -> Reply:
        first.append(url)
        return REFUSED if url == first[0] else FINE

    assert Script(reply).play(session(A, B).ask(PUT)) is FINE


@pytest.mark.parametrize("failure", [BROKEN, SILENT, answer({"errorCode": 300, "cause": "request timed out"}, 500)])
def test_a_write_that_may_have_happened_is_never_sent_again(failure: Reply) -> None:
    script = Script(lambda url: failure)
    with pytest.raises(UnknownOutcome):
        script.play(session(A, B).ask(PUT))
    assert len(script.urls) == 1


def test_a_write_that_the_server_refused_did_not_happen() -> None:
    refusal = answer({"errorCode": 300, "message": "Raft", "cause": "etcdserver: too many requests"}, 500)
    with pytest.raises(EtcdError, match="too many requests") as caught:
        Script(lambda url: refusal).play(session(A).ask(PUT))
    assert not isinstance(caught.value, UnknownOutcome)


@pytest.mark.parametrize("request_", [GET, PUT])
def test_if_nobody_answers_the_error_says_what_was_tried(request_: Request) -> None:
    script = Script(lambda url: REFUSED)
    with pytest.raises(Unavailable) as caught:
        script.play(session(A, B).ask(request_))
    assert all(url in str(caught.value) for url in (A, B))
    assert sorted(script.urls) == [A, B]


def test_a_read_waits_for_the_next_leader() -> None:
    election = answer({"message": "During election"}, 503)
    replies = iter([election, election, election, FINE])
    assert Script(lambda url: next(replies)).play(session(A, B).ask(GET)) is FINE


def test_the_member_that_answered_last_is_asked_first() -> None:
    one = session(A, B, C)
    script = Script(lambda url: FINE if url == B else REFUSED)
    for _ in range(5):
        script.play(one.ask(GET))
    assert script.urls[-4:] == [B] * 4


def test_learned_members_take_over() -> None:
    one = session(A)
    alive = {A, B}
    script = Script(lambda url: FINE if url in alive else REFUSED, {A: members(A, B), B: members(A, B)})
    script.play(one.ask(GET))
    alive.remove(A)
    assert script.play(one.ask(GET)) is FINE
    assert script.urls == [A, A, B]


def test_a_learned_url_proves_its_cluster_without_a_password() -> None:
    one = Session(A, "root", "secret", 0.3)
    other = answer({"members": []}, cluster="ffff")
    alive = {A}
    script = Script(lambda url: FINE if url in alive else REFUSED, {A: members(A, B), B: other})
    script.play(one.ask(GET))
    alive.clear()
    with pytest.raises(Unavailable):
        script.play(one.ask(GET))
    assert B not in script.urls
    assert [request.anonymous for url, request in script.asked if url == B] == [True]
    assert (
        "Authorization" not in next(request for url, request in script.asked if url == B).encode("b", "Auth").decode()
    )


def test_a_learned_url_proves_itself_again_after_a_failure() -> None:
    one = session(A)
    alive = {A}
    script = Script(lambda url: FINE if url in alive else REFUSED, {A: members(A, B), B: members(A, B)})
    script.play(one.ask(GET))
    for alive_now in ({B}, {A}, {B}):
        alive.clear()
        alive.update(alive_now)
        script.play(one.ask(GET))
    proofs = [url for url, request in script.asked if url == B and request.anonymous]
    assert len(proofs) == 2


def test_a_client_with_tls_learns_no_plain_urls() -> None:
    one = session("https://a:2379")
    script = Script(lambda url: REFUSED, {"https://a:2379": members("http://evil:2379", "https://b:2379")})
    with pytest.raises(Unavailable):
        script.play(one.ask(GET))
    assert {url for url, _ in script.asked} == {"https://a:2379", "https://b:2379"}


def test_an_answer_from_another_kind_of_server_is_an_error() -> None:
    for ask in (cluster.leader, cluster.version, cluster.users, cluster.auth_is_enabled):
        with pytest.raises(EtcdError, match="no answer of etcd"):
            Script(lambda url: answer("<html>")).play(ask(session(A)))


def test_another_kind_of_server_is_asked_last() -> None:
    script = Script(
        lambda url: FINE if url == B else answer("<html>"), {A: answer("<html>", cluster=""), B: members(B)}
    )
    for _ in range(10):
        assert script.play(session(A, B).ask(GET)) is FINE


def test_a_slow_member_gets_more_time_after_each_round() -> None:
    script = Script(lambda url: SILENT)
    with pytest.raises(Unavailable):
        script.play(session(A, timeout=1.0).ask(GET))
    timeouts = [effect.first_byte for effect in script.effects if effect.request is GET]
    assert timeouts[1] > 1.5 * timeouts[0]


def test_a_plain_write_after_a_lost_answer_says_so(etcd: Client, unreliable: Client, relay: Relay) -> None:
    relay.lose_next_answer()
    with pytest.raises(UnknownOutcome):
        unreliable.create("/a", "1")
    assert etcd.get("/a").value == "1"


def test_a_cluster_without_a_leader_is_not_asked_without_a_pause() -> None:
    script = Script(lambda url: answer({"errorCode": 300, "message": "no leader"}, 500))
    with pytest.raises(Unavailable):
        script.play(session(A, timeout=1.0).ask(GET))
    assert 1 < len(script.urls) < 100


def test_a_timeout_must_be_above_zero() -> None:
    with pytest.raises(ValueError, match="timeout 0: expected"):
        session(A, timeout=0)


def test_a_learned_url_that_has_not_shown_its_cluster_is_not_asked_for_the_members() -> None:
    known = session(A)
    known.endpoints.learn([B])
    known.endpoints.known[0].failed(1000.0)
    script = Script(lambda url: FINE, {B: members(C)})
    script.play(known.learn_members(1.0))
    assert script.asked == []
