"""A critical instance says why, and since when."""

import asyncio
import itertools
import json
import sys

import pytest

from etcdpy.cli.service.output import print_instances
from etcdpy.registry import Instance, health
from etcdpy.registry.checks import CheckFailed, loopback_hint, make_check
from etcdpy.registry.consul import documents
from etcdpy.registry.containers.checked import Checks
from etcdpy.registry.containers.container import Container, Port
from etcdpy.registry.containers.services import Rules, find
from etcdpy.registry.formats import read
from etcdpy.registry.health import Checking, Policy
from tests.etcdpy.registry.library import listening
from tests.support.canned import Reply, canned
from tests.support.cluster import eventually
from tests.support.ports import free_port

WEB = Instance("web", "1", "127.0.0.1", 80)


def critical(**fields):
    return read("web", "1", json.dumps({"address": "10.0.0.1", "port": 80, "health": "critical", **fields}))


@pytest.mark.skipif(sys.platform != "linux", reason="needs the address 127.0.0.2")
def test_a_program_that_listens_only_on_loopback_is_told_so(library, caplog, monkeypatch):
    monkeypatch.setattr("etcdpy.registry.checks.PROBE_SECONDS", 20)
    with listening() as port, library.register("web", port, address="127.0.0.2"), library.discover("web") as web:
        [found] = web.instances(all=True)
        assert found.health_reason.startswith(f"127.0.0.2:{port}: Connection refused. The program listens only on loop")
        assert found.health_changed >= found.registered
        eventually(lambda: "bind it to 0.0.0.0" in caplog.text, "warning")
        assert loopback_hint("127.0.0.1", port) == loopback_hint("127.0.0.2", free_port()) == ""


@pytest.mark.parametrize(
    ("check", "end"), [("exec:echo secret; exit 3", "exit code 3"), ("http:/?secret", "status 500")]
)
def test_the_reason_contains_no_command_query_or_output(check, end):
    with canned(Reply({"secret": 1}, 500)) as server:
        instance = Instance("web", "1", "127.0.0.1", int(server.url.rpartition(":")[2]))
        checking = Checking(instance, make_check(check, instance), Policy(timeout=60))
        checking.run_once()
    assert checking.instance.health_reason.endswith(end)
    assert "secret" not in checking.instance.health_reason


def test_a_reason_that_keeps_changing_is_rarely_written(monkeypatch):
    def check(*_):
        if second < 50:
            raise CheckFailed(f"failure {second}")

    second, states = 0, []
    monkeypatch.setattr(health, "now", lambda: second)
    monkeypatch.setattr(health, "time", type("Clock", (), {"time": lambda: second}))
    checking = Checking(WEB, check, Policy(interval=1))
    while second < 60:
        checking.run_once()
        states.append((checking.instance.health_reason, checking.instance.health_changed))
        second += 1
    written = [state for state, _ in itertools.groupby(states)]
    assert written == [("failure 0", 0), ("failure 1", 0), ("failure 31", 0), ("", 50)]


def test_a_stored_reason_is_untrusted_text():
    assert critical(health_reason="a\x1b\n\ud800" + "b" * 999).health_reason == "a   " + "b" * 196
    invalid = critical(health_reason=[1], health_changed="now")
    assert (invalid.health_reason, invalid.health_changed) == ("", None)


def test_the_catalog_and_the_commands_show_the_reason(capsys, monkeypatch):
    instance = critical(health_reason="refused", health_changed=60)
    output = documents.check(documents.Listing(instance, 1, 1))["Output"]
    assert output == "refused (critical since 1970-01-01T00:01:00Z)"
    print_instances([instance], as_json=True)
    assert json.loads(capsys.readouterr().out)[0]["health_reason"] == "refused"
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    print_instances([instance], as_json=False)
    assert capsys.readouterr().out.endswith("d: refused\n")


@pytest.mark.parametrize(
    ("state", "reason"),
    [
        ({"health": "unhealthy"}, "unhealthy"),
        ({"health": "starting"}, "starting"),
        ({"status": "paused"}, "paused"),
        ({"labels": {"SERVICE_CHECK_SCRIPT": "true"}}, "is never run"),
    ],
)
def test_a_container_says_why_it_is_critical(state, reason, caplog):
    def checked(**state):
        container = Container("1", "web", "web", ports=(Port(80, "tcp", (("", 80),)),), started=5, **state)
        return checks.apply(find({"1": container}, Rules("h", "10.0.0.1")).plans)[0]

    checks = Checks(lambda: None)
    healthy, failed, later = checked(), checked(**state), checked(**state)
    assert (healthy.health_reason, healthy.health_changed) == ("", 5)
    assert reason in failed.health_reason
    assert later.health_changed == failed.health_changed > 5
    assert caplog.text.count("is critical") == (1 if reason == "unhealthy" else 0)


@pytest.mark.parametrize("labels", [{"SERVICE_CHECK_TCP": "true"}, {"SERVICE_CHECK_HTTP": "/"}])
def test_a_container_that_refuses_connections_gets_the_loopback_hint(labels):
    web = Container("1", "web", "image", addresses={"mesh": "127.0.0.1"}, ports=(Port(free_port()),), labels=labels)
    plans = find({"1": web}, Rules("h", "10.0.0.1", network="mesh")).plans

    async def reason():
        checks = Checks(lambda: None)
        try:
            checks.apply(plans)
            await checks.first_results()
            return checks.apply(plans)[0].health_reason
        finally:
            checks.close()

    assert asyncio.run(reason()).endswith("bind it to 0.0.0.0")
