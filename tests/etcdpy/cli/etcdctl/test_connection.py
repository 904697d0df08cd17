"""The requests of a command, and its password."""

from __future__ import annotations

import pytest

from tests.support.canned import Reply, canned
from tests.support.etcdctl import Outcome, etcdctl
from tests.support.forking import ETCDPYCTL
from tests.support.passwords import basic
from tests.support.terminal import Terminal

NODE = Reply({"action": "get", "node": {"key": "/a", "value": "1"}})


@pytest.mark.parametrize(
    ("line", "request_line", "body"),
    [
        ("get /a", "GET /v2/keys/a", b""),
        ("get /a -q --sort", "GET /v2/keys/a?sorted=true&quorum=true", b""),
        ("ls /a -q", "GET /v2/keys/a?quorum=true", b""),
        ("set /a '' --ttl -1", "PUT /v2/keys/a", b"value="),
        ("set /a '&' --ttl 1", "PUT /v2/keys/a", b"value=%26&ttl=1"),
        ("user remove a/b", "DELETE /v2/auth/users/a%2Fb", b""),
        ("mkdir /a", "PUT /v2/keys/a", b"dir=true&prevExist=false"),
        ("setdir /a", "PUT /v2/keys/a", b"dir=true"),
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


def test_an_empty_password_is_a_password() -> None:
    with canned(NODE) as member:
        assert etcdctl(f"--no-sync --endpoints {member.url} -u ann: user add bob:").output == "User bob created\n"
    assert member.received[0].headers["Authorization"] == basic("ann", "")


@pytest.mark.parametrize(("keys", "password"), [("secret\n", "secret"), ("\x04", "")])
def test_a_terminal_does_not_show_the_password(keys: str, password: str) -> None:
    with (
        canned(NODE) as member,
        Terminal([ETCDPYCTL, "--no-sync", "--endpoints", member.url, "-u", "ann", "ls"]) as terminal,
    ):
        terminal.wait_for("Password: ")
        terminal.press(keys)
        assert terminal.wait() == 0
    assert member.received[0].headers["Authorization"] == basic("ann", password)
    assert "secret" not in terminal.shown


def test_a_command_uses_the_other_members_unless_it_is_told_not_to() -> None:
    for flag, lines in (("", ["GET /v2/members", "GET /v2/keys/a"]), ("--no-sync", ["GET /v2/keys/a"])):
        with canned(Reply({"members": [], "action": "get", "node": {}})) as member:
            etcdctl(f"{flag} --endpoints {member.url} get /a")
        assert [(one.line, one.headers["Authorization"]) for one in member.received] == [(one, None) for one in lines]


def test_bytes_that_are_not_utf_8_stay_unchanged() -> None:
    with canned(Reply(b'{"action": "set", "node": {"value": "\\udcff"}}')) as member:
        assert etcdctl(f"--no-sync --endpoints {member.url} set /a", input=b"\xff").output == "\udcff\n"
    assert member.received[0].body == b"value=%FF"


def test_the_extended_output_has_the_ttl() -> None:
    with canned(Reply({"action": "get", "node": {"key": "/a", "ttl": 7}})) as member:
        assert "\nTTL: 7\n" in etcdctl(f"--no-sync --endpoints {member.url} -o extended get /a").output
