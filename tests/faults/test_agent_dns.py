"""The agent's DNS server without a quorum, and on a frozen disk."""

import signal
from contextlib import suppress

import pytest

from etcdpy.client import KeyNotFound
from etcdpy.registry.maintenance import set_reason
from tests.faults.test_agent import METRICS_PORT, SECONDS, Agent, addresses_of, agents, catalog_at, page, pytestmark  # noqa: F401
from tests.support import loop_disk
from tests.support.cluster import eventually
from tests.support.etcdctl import etcdpyctl


def resolves(agent, name, *addresses):
    eventually(lambda: addresses_of(name, agent.address) == [*addresses], f"{name} at {addresses}", SECONDS)


def saves(agent, address):
    saved = agent.directory.registry
    eventually(lambda: saved.exists() and address in saved.read_text(), "the saved entry", SECONDS)


def report_of(name, etcd):
    with suppress(KeyNotFound):  # on an overloaded machine, it can expire before the next one arrives
        return etcd.get(f"/_agent/reports/{name}").value
    return ""


def status_at(agent):
    return etcdpyctl(f"agent status --dir {agent.directory.path}").output


def test_an_agent_that_restarts_without_a_quorum_serves_its_last_entries_and_says_so(agents):  # noqa: F811
    first, plain = agents("first").start("--init"), agents("plain")
    with first.client() as etcd:
        for number, key in enumerate(("web/1", "web/disabled"), 1):
            etcd.set(f"/services/{key}", f"10.1.1.{number}:80")
        etcd.run(set_reason(etcd.session, "/services", "web", "disabled", ""))
        plain.start(
            "--join", first.address, f"--metrics-listen={plain.address}:{METRICS_PORT}", token=first.ask("token")
        )
        etcd.set("/services/gone/1", "10.1.1.3:80")
        saves(plain, "10.1.1.3")
        assert plain.end(signal.SIGTERM) == 0
        etcd.delete("/services/gone/1")
    first.end()

    plain.launch().wait_for("stale")
    resolves(plain, "web", "10.1.1.1")
    resolves(plain, "gone", "10.1.1.3")
    eventually(lambda: '"web"' in catalog_at(plain.address), "the catalog", SECONDS)
    eventually(lambda: "stale" in status_at(plain), "the note", SECONDS)
    assert "\netcdpy_agent_stale 1" in page(plain.address, METRICS_PORT, "/metrics")

    first.start()
    plain.wait_for("the entries are current again")
    resolves(plain, "gone")
    eventually(lambda: "stale" not in status_at(plain), "no note", SECONDS)
    assert "Traceback" not in plain.log.read_text()


@pytest.mark.skipif(loop_disk.why_impossible() is not None, reason=str(loop_disk.why_impossible()))
def test_dns_follows_the_registry_while_the_agents_disk_is_frozen(agents, tmp_path):  # noqa: F811
    first = agents("first").start("--init")
    with loop_disk.loop_disks([tmp_path / "plain"], 8) as (disk,), first.client() as etcd:
        plain = Agent(tmp_path, "plain")
        try:
            plain.start("--join", first.address, token=first.ask("token"))
            with disk.frozen():
                agents("second").start("--join", first.address, token=first.ask("token --member"))  # a change to save
                eventually(lambda: "is blocked" in report_of("plain", etcd), "the report", SECONDS)
                for address in ("10.1.1.1", "10.1.1.2"):
                    etcd.set("/services/web/1", f"{address}:80")
                    resolves(plain, "web", address)
            saves(plain, "10.1.1.2")
        finally:
            plain.end()
