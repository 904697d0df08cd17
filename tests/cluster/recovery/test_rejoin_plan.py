"""A member without usable data takes only its own place, and never bootstraps beside data that may exist."""

from __future__ import annotations

import itertools
import json

import pytest

from cluster.members.cluster_version import FIRST, Version
from cluster.members.membership import Member, Membership, successor_id
from cluster.recovery.rejoin_plan import Bootstrap, Join, Situation, StayOut, Wait, bootstrap_conflict, next_step
from cluster.start.bootstrap import InitialCluster
from cluster.storage.wal.repair import Metadata
from cluster.transport.dial import DialError
from cluster.transport.handshake import token_hash
from cluster.transport.reports import Report, decode

URL_A, URL_B, URL_C = (f"http://127.0.0.1:{port}" for port in (1, 2, 3))
INITIAL = InitialCluster("c", {"a": (URL_A,), "b": (URL_B,), "c": (URL_C,)}, "token")
CLUSTER = Membership.bootstrap(INITIAL.peer_urls, "token")
A, B, C = (one._replace(client_urls=("url",)) for one in sorted(CLUSTER.members, key=lambda one: one.name))
SUCCESSOR = Member(successor_id(C.id), "", C.peer_urls, is_learner=True)

EMPTY = Situation(INITIAL, (URL_C,), may_bootstrap=True)
DAMAGED = Situation(INITIAL, (URL_C,), False, Metadata(CLUSTER.cluster_id, C.id))
WAITING = Report(CLUSTER.cluster_id, (), Version(0, 8), token_hash("token"))
BLANK = WAITING._replace(is_blank=True)
FOLLOWER = WAITING._replace(members=(A, B, C))
LEADER = FOLLOWER._replace(is_leader=True)


def step(own, a, b="connection refused"):
    return next_step(own, {URL_A: a, URL_B: b})


def test_it_bootstraps_only_if_all_are_blank_and_joins_only_through_a_leader():
    states = ["down", BLANK, BLANK._replace(cluster_id=1), WAITING, FOLLOWER, LEADER]
    for own, a, b in itertools.product((EMPTY, DAMAGED), states, states):
        found = step(own, a, b)
        assert isinstance(found, Bootstrap) == (own is EMPTY and a is b is BLANK)
        assert isinstance(found, Join) == (LEADER in (a, b))
        assert not isinstance(found, StayOut)


def test_an_unlisted_caller_of_the_same_cluster_prevents_the_bootstrap():
    assert isinstance(next_step(EMPTY, {URL_A: BLANK, URL_B: BLANK, "other": "timeout"}, [("other",)]), Wait)


def test_only_an_unused_id_is_kept():
    replaced = LEADER._replace(members=(A, B, SUCCESSOR))
    assert not step(EMPTY, LEADER).may_keep_id
    assert step(DAMAGED, replaced).may_keep_id
    assert not step(DAMAGED._replace(old=Metadata(CLUSTER.cluster_id, SUCCESSOR.id)), replaced).may_keep_id


def test_the_files_identify_a_member_with_outdated_flags_also_after_a_crash():
    own = DAMAGED._replace(peer_urls=("http://127.0.0.1:9",))
    for listed in (C, SUCCESSOR):
        assert step(own, LEADER._replace(members=(A, B, listed))).member == listed


@pytest.mark.parametrize("old", [Metadata(1, C.id), Metadata(CLUSTER.cluster_id, B.id)])
def test_the_files_of_another_cluster_or_member_are_not_set_aside(old):
    assert isinstance(step(DAMAGED._replace(old=old), LEADER), Wait)


def test_a_lagging_peer_does_not_bring_a_removed_member_back():
    without = LEADER._replace(members=(A, B))
    assert isinstance(step(DAMAGED._replace(is_removed=True), without, FOLLOWER), StayOut)
    assert isinstance(step(EMPTY, without, FOLLOWER), Wait)


def test_older_releases_take_a_new_member_but_replace_none():
    older = FOLLOWER._replace(version=FIRST, token_hash="")
    assert "member rebuild" in step(EMPTY, older).reason
    assert step(EMPTY, older._replace(members=(A, B, SUCCESSOR))).leader_url is None


def test_another_token_asks_for_a_new_cluster():
    own = EMPTY._replace(initial=INITIAL._replace(token="another"))
    assert isinstance(step(own, LEADER, FOLLOWER), Wait)
    assert not bootstrap_conflict(own, {URL_A: LEADER})


def test_a_malformed_report_is_a_failed_request():
    assert decode(LEADER.encode()) == LEADER
    fields = json.loads(LEADER.encode())
    for name, value in itertools.product(fields, (None, 1.5, [{"id": 1, "peerURLs": [1]}])):
        with pytest.raises(DialError):
            decode(json.dumps(fields | {name: value}).encode())
