"""The requests of a command, and its password."""

from __future__ import annotations

import pytest

from tests.support.canned import Reply, canned
from tests.support.etcdctl import Outcome, etcdctl
from tests.support.passwords import basic

NODE = Reply({"action": "get", "node": {"key": "/a", "value": "1"}})


@pytest.mark.parametrize(
    ("line", "request_line", "body"),
    [
        ("get /a", "GET /v2/keys/a", b""),
        ("get /a -q --sort", "GET /v2/keys/a?sorted=true&quorum=true", b""),
        ("ls /a -q", "GET /v2/keys/a?quorum=true", b""),
        ("set /a '' --ttl -1", "PUT /v2/keys/a", b"value="),
        ("set /a '&' --ttl 1", "PUT /v2/keys/a", b"value=%26&ttl=1"),
        ("rm /a -r --with-index 3", "DELETE /v2/keys/a?recursive=true&prevIndex=3", b""),
    ],
)
def test_a_request_has_only_the_given_parameters(line: str, request_line: str, body: bytes) -> None:
    with canned(NODE) as member:
        assert etcdctl(f"--no-sync --endpoints {member.url} {line}").code == 0
    assert [(one.line, one.body) for one in member.received] == [(request_line, body)]


@pytest.mark.parametrize("flags", ["-u ann", "-u 'ann:a b'", "-u ann --password 'a b'"])
def test_the_password_comes_from_a_flag_or_from_the_first_line_of_the_input(flags: str) -> None:
    with canned(NODE) as member:
        done = etcdctl(f"--no-sync --endpoints {member.url} {flags} get /a", input=b"a b\nmore\n")
    assert member.received[0].headers["Authorization"] == basic("ann", "a b")
    assert ("Password: " in done.output) is (flags == "-u ann")


def test_debugging_shows_each_request_as_a_command_of_curl() -> None:
    with canned(NODE) as member:
        done = etcdctl(f"--debug --no-sync --endpoints {member.url} set /a 1")
    curl = f"curl -X PUT {member.url}/v2/keys/a -d 'value=1'"
    assert done == Outcome(0, "1\n", f"Cluster-Endpoints: {member.url}\ncURL Command: {curl}\n")
