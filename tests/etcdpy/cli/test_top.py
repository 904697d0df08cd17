"""`etcdpyctl top`."""

from __future__ import annotations

import io
import itertools
import re
import socket
from types import SimpleNamespace

import click
import pytest
from click.testing import CliRunner
from rich.console import Console

from etcdpy.cli.etcdctl.command import read_options
from etcdpy.cli.etcdctl.program import GLOBAL_FLAGS
from etcdpy.cli.more import commands
from etcdpy.client import Client
from etcdpy.client.gateway import call
from tests.support.canned import Reply, canned
from tests.support.passwords import basic

NOWHERE = "http://127.0.0.1:1"


@pytest.fixture(autouse=True)
def _slow_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.cli.top.ANSWER_SECONDS", 30.0)
    monkeypatch.setattr("etcdpy.client.search.FIRST_ATTEMPT_SECONDS", 30.0)


@pytest.fixture(autouse=True)
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Samples are two seconds apart. The user presses Ctrl-C in the third pause."""
    found: list[float] = []

    def sleep(seconds: float) -> None:
        found.append(seconds)
        if len(found) == 3:
            raise KeyboardInterrupt

    monkeypatch.setattr("etcdpy.cli.top.time", SimpleNamespace(monotonic=itertools.count(100, 2).__next__, sleep=sleep))
    return found


@pytest.fixture
def screen(monkeypatch: pytest.MonkeyPatch) -> io.StringIO:
    """The command has a terminal."""
    screen = io.StringIO()
    console = Console(file=screen, force_terminal=True, color_system="standard", width=150, _environ={})
    monkeypatch.setattr("rich.live.get_console", lambda: console)
    monkeypatch.setattr("etcdpy.cli.top.sys", SimpleNamespace(stdout=SimpleNamespace(isatty=lambda: True)))
    return screen


def top(flags: str, *urls: str) -> str:
    """The output for members with these client URLs. The cluster has an hour for each answer."""
    members = [{"id": "a", "name": f"m{number}", "clientURLs": [url]} for number, url in enumerate(urls, 1)]
    with canned(Reply({"members": members})) as cluster:
        before = read_options(GLOBAL_FLAGS, ["--endpoints", cluster.url, "--total-timeout=1h"])
        done = CliRunner().invoke(commands, f"top {flags}", obj=before, catch_exceptions=False)
    assert done.exit_code == 0
    return done.stdout


def cells(screen: io.StringIO, name: str) -> list[list[str]]:
    """This member's line in each table on the screen."""
    lines = click.unstyle(screen.getvalue()).splitlines()
    return [[cell.strip() for cell in line.split("│")[2:-1]] for line in lines if line.startswith(f"│ {name} ")]


def counters(state: str, expired: int, seconds: float, **requests: int) -> list[Reply]:
    """A member's answers to the three requests of one sample."""
    name = "etcd_http_successful_duration_seconds"
    lines = [f'{name}_count{{method="{method}"}} {count}' for method, count in requests.items()]
    lines += [f'{name}_sum{{method="{method}"}} {seconds / len(requests)}' for method in requests]
    return [Reply({"state": state}), Reply({"watchers": 7, "expireCount": expired}), Reply("\n".join(lines).encode())]


@pytest.mark.parametrize(("state", "role"), [("StateLeader", "leader"), ("StateFollower", "follower")])
def test_rates_come_from_two_samples(state: str, role: str) -> None:
    before, now = (
        counters(state, 10, 1.0, GET=5, PUT=5),
        counters(state, 16, 1.5, GET=45, QGET=30, HEAD=10, PUT=15, DELETE=10),
    )
    with canned(*before, *now) as member:
        members = [
            {"id": "a1", "name": "m1", "clientURLs": [member.url]},
            {"id": "a2", "name": "m2", "clientURLs": [NOWHERE]},
            {"id": "a3", "name": "", "clientURLs": []},
        ]
        with canned(Reply({"members": members})) as cluster:
            shown = CliRunner().invoke(commands, ["top", "--endpoints", cluster.url, "--username", "ann:x"]).stdout
    assert {one.headers["Authorization"] for one in member.received} == {basic("ann", "x")}
    assert [line.split("\t") for line in shown.splitlines()] == [
        ["Member", "Role", "Reads/s", "Writes/s", "Mean ms", "Watchers", "Keys expire", "URL"],
        ["m1", role, "40", "10", "5.00", "7", "3/s", member.url],
        ["m2", "down", "", "", "", "", "", NOWHERE],
        ["a3", "down", "", "", "", "", "", ""],
    ]


def test_the_requests_of_a_real_member_are_counted(etcd: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    def work(_: float) -> None:
        etcd.set("/a", "1")
        for _ in range(2):
            etcd.get("/a")

    monkeypatch.setattr("etcdpy.cli.top.time", SimpleNamespace(monotonic=itertools.count().__next__, sleep=work))
    assert CliRunner().invoke(commands, ["top"]).stdout.splitlines()[1].split("\t")[:4] == ["m1", "leader", "2", "1"]


def test_a_terminal_shows_a_table_for_each_interval_until_ctrl_c(screen: io.StringIO, pauses: list[float]) -> None:
    busy = counters("StateLeader", 2, 1.0, GET=10)
    with canned(*counters("StateLeader", 0, 0.0, GET=0), *busy, *busy) as member:
        assert top("--interval 7", member.url, NOWHERE) == ""
    assert cells(screen, "m1") == [
        ["leader", "", "", "", "7", "", member.url],
        ["leader", "5", "0", "100.00", "7", "1/s", member.url],
        ["leader", "0", "0", "", "7", "0/s", member.url],
    ]
    assert pauses == [7, 7, 7]
    assert re.findall(r"\x1b\[([\d;]+)m(leader|down)", screen.getvalue()) == [("1;32", "leader"), ("31", "down")] * 3
    assert re.findall(r"\x1b\[\?1049(.)", screen.getvalue()) == ["h", "l"], "the earlier contents come back"


def test_a_terminal_shows_an_ipv6_address_unchanged(screen: io.StringIO) -> None:
    url = "http://[fe80::b:1]:1"  # without an interface, it leads nowhere
    top("", url)
    assert cells(screen, "m1")[0][-1] == url


def test_on_request_a_terminal_gets_one_plain_table(screen: io.StringIO, pauses: list[float]) -> None:
    assert top("--once", NOWHERE).splitlines()[1:] == [f"m1\tdown\t\t\t\t\t\t{NOWHERE}"]
    assert (screen.getvalue(), pauses) == ("", [1])


@pytest.mark.parametrize("smaller", ["GET", "PUT", "expired", "seconds"])
def test_a_member_that_has_restarted_has_no_rates_yet(smaller: str) -> None:
    """Its counters begin at 0 again. Some of them may already be as large as before."""
    before = {"GET": 900, "PUT": 900, "expired": 900, "seconds": 900}
    with canned(*counters("", **before), *counters("", **before | {smaller: 1})) as member:
        assert top("", member.url).splitlines()[1] == f"m1\tfollower\t\t\t\t7\t\t{member.url}"


def test_a_silent_member_does_not_delay_the_table(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.cli.top.ANSWER_SECONDS", 0.01)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert "m1\tdown" in top("", f"http://127.0.0.1:{silent.getsockname()[1]}")


def test_both_apis_are_counted() -> None:
    def sample(count: int) -> list[Reply]:
        state, store, metrics = counters("StateLeader", 0, count / 1000, GET=count)
        lines = [f"etcd_debugging_server_lease_expired_total {count}", "etcd_debugging_mvcc_watcher_total 3"]
        for method in ("Range", "Put", "DeleteRange", "MemberList"):
            labels = f'{{grpc_method="{method}",grpc_type="unary"}}'
            lines += [
                f"grpc_server_handled_total{labels} {count}",
                f"grpc_server_handling_seconds_count{labels} {count}",
            ]
            lines += [f"grpc_server_handling_seconds_sum{labels} {count * 0.005}"]
        return [state, store, Reply("\n".join([metrics.body.decode(), *lines]).encode())]

    with canned(*sample(0), *sample(10)) as member:
        assert top("", member.url).splitlines()[1].split("\t")[2:7] == ["10", "10", "4.00", "10", "5/s"]


def test_the_v3_requests_of_a_real_member_are_counted(etcd: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    def work(_: float) -> None:
        for path in ("kv/put", "kv/range", "kv/deleterange"):
            etcd.run(call(etcd.session, path, {"key": "YQ=="}))

    monkeypatch.setattr("etcdpy.cli.top.time", SimpleNamespace(monotonic=itertools.count().__next__, sleep=work))
    assert CliRunner().invoke(commands, ["top"]).stdout.splitlines()[1].split("\t")[:4] == ["m1", "leader", "1", "2"]
