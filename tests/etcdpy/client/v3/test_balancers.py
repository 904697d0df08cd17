"""A load balancer sends new connections to a healthy member, but leaves the old ones where they are."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from etcdpy.client import endpoints
from etcdpy.client.v3 import Client
from tests.etcdpy.client.relay import Relay
from tests.etcdpy.client.v3.fake import Asked, in_turn


def no_leader(asked):
    asked.status(14, "etcdserver: no leader")


@pytest.fixture
def ages_at_once(monkeypatch):
    monkeypatch.setattr(endpoints, "YOUNG_SECONDS", 0.0)


def test_a_member_without_a_leader_is_left(make_client, fake, ages_at_once):
    cut_off, healthy = fake(Put=no_leader), fake()
    with Relay(cut_off.url) as balancer:
        etcd = make_client(balancer.url, discover=False)
        etcd.get("/a")
        balancer.lead_to(healthy.url)
        etcd.put("/a", "1")
        etcd.put("/a", "2")
    assert (len(healthy.calls("Put")), len(healthy.peers)) == (2, 1)


def test_one_silent_connection_ends_all_idle_ones(fake, ages_at_once, monkeypatch):
    """Each attempt takes twice as long as the one before, so the timeout is too short to try them all."""
    together = threading.Barrier(12)
    paused, healthy = fake(Put=lambda asked: (together.wait(), asked.reply())), fake()
    with Relay(paused.url) as balancer, Client(balancer.url, discover=False) as etcd:
        with ThreadPoolExecutor(together.parties) as threads:
            list(threads.map(lambda _: etcd.put("/a", ""), range(together.parties)))
        paused.is_paused, etcd.session.timeout = True, 20
        monkeypatch.setattr("etcdpy.client.search.FIRST_ATTEMPT_SECONDS", 0.5)
        balancer.lead_to(healthy.url)
        etcd.get("/a")
    assert healthy.calls("Range")


def test_retries_during_an_election_share_a_young_connection(make_client, fake, monkeypatch):
    monkeypatch.setattr(endpoints, "YOUNG_SECONDS", 60.0)
    member = fake(Put=in_turn(no_leader, no_leader, Asked.reply))
    make_client(member.url, discover=False).put("/a", "1")
    assert len(member.peers) == 1
