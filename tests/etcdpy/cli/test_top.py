"""`etcdpyctl top`."""

from __future__ import annotations

import itertools
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from etcdpy.cli.more import commands
from etcdpy.client import Client
from tests.support.canned import Reply, canned

NOWHERE = "http://127.0.0.1:1"


@pytest.fixture(autouse=True)
def _slow_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.cli.top.ANSWER_SECONDS", 30.0)


def counters(state: str, expired: int, seconds: float, **requests: int) -> list[Reply]:
    """A member's answers to the three requests of one sample."""
    name = "etcd_http_successful_duration_seconds"
    lines = [f'{name}_count{{method="{method}"}} {count}' for method, count in requests.items()]
    lines += [f'{name}_sum{{method="{method}"}} {seconds / len(requests)}' for method in requests]
    return [Reply({"state": state}), Reply({"watchers": 7, "expireCount": expired}), Reply("\n".join(lines).encode())]


@pytest.mark.parametrize(("state", "role"), [("StateLeader", "leader"), ("StateFollower", "follower")])
def test_rates_come_from_two_samples(monkeypatch: pytest.MonkeyPatch, state: str, role: str) -> None:
    clock = SimpleNamespace(monotonic=itertools.count(100, 2).__next__, sleep=lambda _: None)
    monkeypatch.setattr("etcdpy.cli.top.time", clock)
    before, now = counters(state, 10, 1.0, GET=5, PUT=5), counters(state, 16, 1.5, GET=45, QGET=40, PUT=15, DELETE=10)
    with canned(*before, *now) as member:
        members = [
            {"id": "a1", "name": "m1", "clientURLs": [member.url]},
            {"id": "a2", "name": "m2", "clientURLs": [NOWHERE]},
            {"id": "a3", "name": "", "clientURLs": []},
        ]
        with canned(Reply({"members": members})) as cluster:
            shown = CliRunner().invoke(commands, ["top", "--endpoints", cluster.url]).stdout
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
