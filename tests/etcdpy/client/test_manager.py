"""What the connection manager does for each of the four clients. tests/faults has the cases that take seconds."""

# ruff: noqa: F811

import asyncio
import logging
from concurrent.futures import ThreadPoolExecutor

import pytest
import uvloop

from etcdpy.client import AsyncClient, ClientClosed, Unavailable, search, v3
from etcdpy.client.endpoints import Endpoint, Endpoints
from etcdpy.client.flow import Sleep
from etcdpy.client.manager import Manager
from etcdpy.client.session import Session
from etcdpy.testing.cluster import eventually
from tests.etcdpy.client.kinds import any_client, read, write  # noqa: F401
from tests.etcdpy.client.listener import SILENCE, WHOLE, Listener
from tests.etcdpy.client.relay import Relay
from tests.etcdpy.client.script import REFUSED, SILENT, Script
from tests.support.fake_dns import SILENT as SILENT_DNS
from tests.support.fake_dns import black_hole


def test_one_caller_tries_a_lost_member_and_the_log_has_each_change_once(caplog):
    caplog.set_level(logging.INFO, "etcdpy.client")
    manager = Manager(Endpoints("http://a"))
    endpoint = manager.admit((), 0)
    for _ in range(3):
        manager.lost(endpoint, REFUSED)
        assert [manager.admit((), 0), manager.admit((), 60)] == [endpoint, None]
    for _ in range(3):
        manager.answered(endpoint)
        assert manager.admit((), 60) is endpoint
    assert caplog.messages == ["lost member http://a: connection refused", "member http://a is back"]


@pytest.mark.parametrize(("failure", "failures"), [(SILENT, 0), (REFUSED, 1)])
def test_one_timeout_does_not_lose_a_member_that_serves_other_calls(failure, failures, monkeypatch):
    monkeypatch.setattr(search, "FIRST_ATTEMPT_SECONDS", 100)
    session = Session("http://a", None, None, 300)
    session.manager.answered(endpoint := session.endpoints.current)
    search.Search(session, 300).lost(endpoint, failure)
    assert endpoint.failures == failures


def test_a_member_is_not_reached_at_its_advertised_url(any_client, etcdpy_url, caplog):
    with Relay(etcdpy_url) as mapped:
        etcd = any_client(mapped.url)
        write(etcd, "/mapped", "1")
    etcd.session.timeout = 0.1
    with pytest.raises(Unavailable) as caught:
        read(etcd, "/mapped")
    assert [*caught.value.reasons] == [mapped.url]
    assert [mapped.url in line for line in caplog.messages] == [True]


@pytest.mark.parametrize("winner", [0, 1])
def test_a_slow_read_of_v2_stays_open_beside_its_second_attempt(make_client, monkeypatch, winner):
    monkeypatch.setattr(search, "FIRST_ATTEMPT_SECONDS", 0.02)
    monkeypatch.setattr(search, "ROUND_PAUSE_SECONDS", 0.001)
    with ThreadPoolExecutor() as pool, Listener(SILENCE) as member:
        version = pool.submit(make_client(member.url, discover=False, timeout=20).version)
        eventually(lambda: len(member.used) > 2, "third attempt")
        member.connections[member.used[winner]].sendall(WHOLE.replace(b"2\r\n\r\n{}", b'16\r\n\r\n{"etcdserver":7}'))
        assert version.result() == "7"
        eventually(lambda: member.used[1 - winner] in member.ended, "end of the other attempt")


def test_a_read_leaves_a_dead_connection(any_client, etcdpy_url, monkeypatch):
    with Relay(etcdpy_url) as relay:
        etcd = any_client(relay.url)
        write(etcd, "/dead", "1")
        monkeypatch.setattr(search, "FIRST_ATTEMPT_SECONDS", 0.05)
        monkeypatch.setattr(search, "ROUND_PAUSE_SECONDS", 0.001)
        relay.go_silent()
        assert read(etcd, "/dead") == "1"


def test_an_address_that_drops_packets_is_left(any_client, etcdpy_url, monkeypatch, fake_dns):
    port = Endpoint(etcdpy_url).port
    with black_hole("127.0.0.2", port):
        fake_dns.answers["localhost"] = ["127.0.0.2", "127.0.0.1"]
        monkeypatch.setattr(search, "FIRST_ATTEMPT_SECONDS", 0.1)
        assert write(any_client(f"http://localhost:{port}"), "/address", "1")


def test_new_connections_use_the_last_addresses_while_dns_is_silent(any_client, etcdpy_url, fake_dns):
    url = f"http://localhost:{Endpoint(etcdpy_url).port}"
    fake_dns.answers["localhost"] = ["127.0.0.1"]
    write(any_client(url), "/silent", "1")
    fake_dns.answers["localhost"] = SILENT_DNS
    assert read(any_client(url), "/silent") == "1"


def test_a_name_for_which_dns_is_silent_does_not_hide_another_endpoint(any_client, etcdpy_url, fake_dns, monkeypatch):
    monkeypatch.setattr(search, "FIRST_ATTEMPT_SECONDS", 0.1)
    monkeypatch.setattr("random.shuffle", lambda _: None)
    fake_dns.answers["silent.test"] = SILENT_DNS
    assert write(any_client(f"http://silent.test:1,{etcdpy_url}"), "/silent", "1")
    assert eventually(lambda: fake_dns.asked["silent.test"], "look-up") == 1


def test_a_call_keeps_its_timeout_and_names_dns(any_client, fake_dns):
    fake_dns.answers["silent.test"] = SILENT_DNS
    with pytest.raises(Unavailable, match=r"DNS has not answered for silent\.test"):
        read(any_client("http://silent.test:1", timeout=0.3), "/silent")
    assert eventually(lambda: fake_dns.asked["silent.test"], "look-up") == 1


@pytest.mark.parametrize("kind", [AsyncClient, v3.AsyncClient], ids=["v2", "v3"])
@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def test_connections_belong_to_one_loop_and_end_with_it(kind, run, etcdpy_url):
    async def view():
        for _ in range(3):
            await write(etcd, "/view", "1")
        pools = getattr(etcd._connections, "_channels", etcd._connections._pools)
        return [*pools.here().sockets.values()]

    etcd = kind(etcdpy_url, discover=False)
    with ThreadPoolExecutor(8) as pool:
        used = [*pool.map(lambda _: run(view()), range(12))]
    assert [[one.fileno() for one in sockets] for sockets in used] == [[-1]] * 12


def test_close_removes_the_key_of_a_candidate(any_client, etcdpy_url, caplog):
    def entries():
        return leader.count("/vote/") if hasattr(leader, "count") else len(leader.ls("/vote"))

    leader, candidate = any_client(etcdpy_url), any_client(etcdpy_url)
    with ThreadPoolExecutor() as pool, leader.election("/vote", "a", ttl=60):
        waiting = pool.submit(candidate.election("/vote", "b", ttl=60).__enter__)
        eventually(lambda: entries() == 2, "second key")
        candidate.close()
        assert entries() == 1
        assert isinstance(waiting.exception(20), ClientClosed)
    assert caplog.messages == []


@pytest.mark.parametrize("name", ["", "etcd:2379", "https://etcd", 5])
def test_a_bad_server_name_is_named(name):
    with pytest.raises(ValueError, match=f"server_name {name!r}"):
        v3.Client("https://127.0.0.1:1", server_name=name)


@pytest.mark.parametrize("was_served", [True, False])
def test_a_shared_probe_passes_if_its_caller_gets_its_own_response_first(was_served):
    def ask(*_):
        yield Sleep(1)

    def scenario():
        first = manager.probe(endpoints.current, 1, ask)
        next(first)
        yield Sleep(0.1)
        first.close()
        if was_served:
            manager.answered(endpoints.current)
        return (yield from manager.probe(endpoints.current, 1, ask))

    manager = Manager(endpoints := Endpoints("http://a"))
    assert Script(id).play(scenario()) == was_served
