"""TTLs where members' clocks are hours apart and leaders die: nothing expires early, and nothing lives for ever."""

from __future__ import annotations

import http.client
import random
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from cluster.members.membership import compute_member_id
from tests.support.cluster import Answer, Cluster, Member, eventually

FAKETIME = sorted(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
CLOCKS = ("+3600", "+0", "-120")
TTL = 6
SECONDS = 10.0
MOST_STARTS = 12

pytestmark = pytest.mark.skipif(not FAKETIME, reason="no libfaketime (apt-get install faketime)")


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(start=False) as prepared:
        # The first one stands first.
        members = sorted(prepared.members, key=lambda member: compute_member_id([member.peer_url], "etcd-cluster"))
        prepared.members = tuple(members)
        for member, clock in zip(members, CLOCKS, strict=True):
            member.environment |= {
                "LD_PRELOAD": str(FAKETIME[0]),
                "FAKETIME": clock,
                "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            }
        yield prepared


def ask(cluster: Cluster, request: Callable[[Member], Answer]) -> Answer:
    """The first answer of members drawn by lot that is not a failure."""

    def attempt() -> Answer | None:
        try:
            answer = request(random.choice(cluster.members))
        except (OSError, http.client.HTTPException):
            return None
        return answer if answer.status < 500 else None

    return eventually(attempt, "answer")


@contextmanager
def leaders_die(cluster: Cluster, every: float) -> Iterator[list[Member]]:
    """kill -9, and a start soon after. Gives those killed."""
    killed: list[Member] = []
    stop = threading.Event()

    def kill_and_start() -> None:
        while not stop.wait(every):
            leader = cluster.leader
            leader.kill()
            killed.append(leader)
            stop.wait(0.5)
            leader.start()
            leader.wait_until_healthy()  # otherwise, slow starts leave the cluster without a quorum for good

    thread = threading.Thread(target=kill_and_start)
    thread.start()
    try:
        yield killed
    finally:
        stop.set()
        thread.join()


class Expiring:
    """Keys written once with a TTL, and read shortly before it is over."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._sent: dict[str, float] = {}
        self.read_in_time = 0
        self.early: list[str] = []

    def write(self) -> None:
        key, sent = f"/once/{len(self._sent)}", time.monotonic()
        if ask(self._cluster, lambda member: member.put(key, value="x", ttl=str(TTL))).status == 201:
            self._sent[key] = sent

    def check(self) -> None:
        for key, sent in self._sent.items():
            if TTL - 1.5 < time.monotonic() - sent < TTL:
                answer = ask(self._cluster, partial(Member.get, key=key, quorum="true"))
                if time.monotonic() - sent < TTL:
                    self.read_in_time += 1
                    if answer.status != 200:
                        self.early.append(f"{key} after {time.monotonic() - sent:.1f} s")


def refresh_until(stop: threading.Event, cluster: Cluster, lost: list[Answer]) -> None:
    """At half its TTL, each time until it is acknowledged. A refresh that comes too late may lose the key."""

    def create() -> float:
        begun = time.monotonic()
        ask(cluster, lambda member: member.put("/refreshed", value="mine", ttl=str(TTL)))
        return begun

    last_sent = create()
    while not stop.wait(TTL / 2):
        sent = time.monotonic()
        answer = ask(cluster, lambda member: member.put("/refreshed", ttl=str(TTL), refresh="true", prevExist="true"))
        if answer.status != 200 and time.monotonic() - last_sent < TTL:
            lost.append(answer)
        last_sent = sent if answer.status == 200 else create()


def test_no_key_expires_early_when_leaders_with_different_clocks_fail(cluster: Cluster) -> None:
    cluster.start()
    expiring, lost, stop = Expiring(cluster), list[Answer](), threading.Event()
    refresher = threading.Thread(target=refresh_until, args=(stop, cluster, lost))
    refresher.start()
    try:
        with leaders_die(cluster, every=2.5) as killed:
            end = time.monotonic() + SECONDS
            while time.monotonic() < end or len(killed) < 3 or expiring.read_in_time < 3:
                expiring.write()
                expiring.check()
                time.sleep(0.2)
    finally:
        stop.set()
        refresher.join()
    assert not lost, f"the refresher lost its key: {lost[0]}"
    assert not expiring.early, expiring.early
    cluster.start()
    first = cluster.members[0]
    eventually(lambda: first.get("/once/0").status == 404, "expiry")
    eventually(lambda: first.get("/refreshed").status == 404, "expiry of what nobody refreshes")


def test_no_key_expires_early_after_a_restart_with_a_wrong_clock(cluster: Cluster) -> None:
    ahead, led = cluster.members[0], False
    for member in cluster.members:
        if member is not ahead:
            member.start()  # these two tell the cluster's time
    cluster.members[1].wait_until_healthy()
    sent = time.monotonic()
    assert cluster.members[1].put("/k", value="x", ttl="600").status == 201
    cluster.start()
    for _ in range(MOST_STARTS):
        time.sleep(0.5)  # what a file of the clock may take
        cluster.kill()
        ahead.start()
        cluster.start()
        led = cluster.leader is ahead
        node = cluster.members[0].get("/k", quorum="true").node
        assert 600 - (time.monotonic() - sent) - 2 <= node["ttl"] <= 600
        if led:
            break
    assert led
