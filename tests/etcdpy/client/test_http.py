"""Requests become bytes, and bytes in any pieces become answers."""

from __future__ import annotations

import gc
import inspect

import pytest

from etcdpy.client.http import AGENT, FORM, Answer, ConnectionFailed, Request
from tests.etcdpy.client.listener import BEGUN, chunk

LOGIN = "Authorization: Basic eA==\r\n"


def fed(data: bytes) -> Answer:
    answer = Answer()
    answer.feed(data)
    return answer


def test_a_write_has_the_length_of_its_body_in_bytes() -> None:
    head = f"PUT /a HTTP/1.1\r\nHost: h:1\r\n{AGENT}{LOGIN}{FORM}Content-Length: 3\r\n\r\n"
    assert Request("PUT", "/a", "ü\udcff", FORM).encode("h:1", LOGIN) == head.encode() + b"\xc3\xbc\xff"


def test_an_anonymous_read_has_no_password_and_no_length() -> None:
    assert (
        Request("GET", "/a", anonymous=True).encode("h", LOGIN) == f"GET /a HTTP/1.1\r\nHost: h\r\n{AGENT}\r\n".encode()
    )


@pytest.mark.parametrize("method", ["PUT", "POST", "DELETE"])
def test_all_other_methods_than_get_write(method: str) -> None:
    assert Request(method, "/a").writes


def test_only_plain_requests_for_keys_are_fast() -> None:
    targets = ("/v2/keys/a?quorum=true", "/v2/keys/a?wait=true", "/v2/members")
    assert [Request("GET", target).is_fast for target in targets] == [True, False, False]


def test_an_answer_may_arrive_byte_by_byte() -> None:
    head = b"HTTP/1.1 201 Created\r\nX-ETCD-INDEX: 7\r\nx-etcd-cluster-id: ff\r\nContent-Length: 4\r\n\r\n"
    answer, states = Answer(), []
    for byte in head + '"ü"'.encode():
        answer.feed(bytes([byte]))
        states.append((answer.has_head, answer.is_complete))
    assert states == [(False, False)] * (len(head) - 1) + [(True, False)] * 4 + [(True, True)]
    assert (answer.status, answer.store_index, answer.cluster_id, answer.json()) == (201, 7, b"ff", "ü")


def test_another_kind_of_server_has_no_index_and_no_json() -> None:
    answer = fed(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n<\xff")
    assert (answer.store_index, answer.cluster_id, answer.json(), answer.text()) == (0, b"", None, "<\udcff")


def test_a_connection_is_kept_only_after_a_whole_answer_that_allows_it() -> None:
    assert fed(BEGUN + chunk(b"")).keeps_connection
    assert not fed(BEGUN).keeps_connection
    assert not fed(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n").keeps_connection


def test_each_line_is_taken_once_and_only_when_it_is_whole() -> None:
    answer = fed(BEGUN + chunk(b"one\n\ntw"))
    assert (answer.take_lines(), answer.take_lines()) == ([b"one"], [])
    answer.feed(chunk(b"o\nlast") + chunk(b""))
    assert (answer.take_lines(), answer.take_lines()) == ([b"two", b"last"], [])


def test_after_bytes_that_are_no_http_a_write_must_not_be_repeated() -> None:
    with pytest.raises(ConnectionFailed, match="not HTTP") as caught:
        fed(b"SSH-2.0-OpenSSH\r\n")
    assert (caught.value.sent, caught.value.silent) == (True, False)


@pytest.mark.parametrize("interruption", [KeyboardInterrupt(), SystemExit(143), TimeoutError("from SIGALRM")])
def test_the_exception_of_a_signal_handler_is_not_mistaken_for_a_bad_answer(interruption: BaseException) -> None:
    """Python runs signal handlers in any function, so also in those that the parser calls."""

    class Interrupted(Answer):
        def on_header(self, name: bytes, value: bytes) -> None:
            raise interruption

    with pytest.raises(type(interruption)) as raised:
        Interrupted().feed(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
    assert raised.value is interruption


def test_a_write_that_found_its_connection_closed_had_no_effect() -> None:
    assert ConnectionFailed("closed", sent=False).had_no_effect(Request("PUT", "/a"))


def test_a_complete_answer_is_freed_without_the_garbage_collector() -> None:
    answer = Answer()
    answer.feed(b"HTTP/1.1 201 Created\r\nContent-Length: 1\r\n\r\na")
    assert (answer.status, answer.text()) == (201, "a")
    assert not [one for one in gc.get_referrers(answer) if inspect.ismethod(one)]


def test_a_request_with_its_own_user_agent_gets_no_second_one() -> None:
    assert Request("GET", "/", headers="User-Agent: check\r\n").encode("h", "").count(b"User-Agent") == 1
