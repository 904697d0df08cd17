"""A member without usable data takes only its own place, and never bootstraps beside data that may exist."""

from __future__ import annotations

import itertools
import json
from functools import partial

import pytest

from cluster.elections.trust import Flags, Handshake, Replace, Serve, State, Stop, Survey, Volume, Wait, decide
from cluster.members.cluster_version import FIRST, Version
from cluster.members.membership import Member, Membership, successor_id
from cluster.start.bootstrap import member_at
from cluster.storage.directory_file import Directory, KnownPeer, Origin
from cluster.storage.wal.repair import Metadata
from cluster.transport.dial import DialError
from cluster.transport.handshake import token_hash
from cluster.transport.introduction import Introduction
from cluster.transport.reports import Caller, Report, decode

URL_A, URL_B, URL_C = (f"http://127.0.0.1:{port}" for port in (1, 2, 3))
INITIAL = {"a": (URL_A,), "b": (URL_B,), "c": (URL_C,)}
FLAGS = Flags("c", (URL_C,), INITIAL, "token", partial(member_at, (URL_C,)), may_replace=True)
CLUSTER = FLAGS.founders
A, B, C = (one._replace(client_urls=("url",)) for one in sorted(CLUSTER.members, key=lambda one: one.name))
SUCCESSOR = Member(successor_id(C.id), "", C.peer_urls, is_learner=True)

EMPTY = Volume(State.EMPTY)
DAMAGED = Volume(State.UNUSABLE, ids=Metadata(CLUSTER.cluster_id, C.id))
WAITING = Report(CLUSTER.cluster_id, (), Version(0, 8), token_hash("token"))
BLANK = WAITING._replace(is_blank=True)
FOLLOWER = WAITING._replace(members=(A, B, C))
LEADER = FOLLOWER._replace(is_leader=True)


def step(own, a, b="connection refused", flags=FLAGS, callers=()):
    return decide(own, Survey(flags, {URL_A: a, URL_B: b}, {}, callers))


def test_it_bootstraps_only_if_all_are_blank_and_joins_only_through_a_leader():
    states = ["down", BLANK, BLANK._replace(cluster_id=1), WAITING, FOLLOWER, LEADER]
    for own, a, b in itertools.product((EMPTY, DAMAGED), states, states):
        found = step(own, a, b)
        assert isinstance(found, Serve) == (own is EMPTY and a is b is BLANK)
        assert isinstance(found, Replace) == (LEADER in (a, b))
        assert not isinstance(found, Stop)


def test_an_unlisted_caller_of_the_same_cluster_prevents_the_bootstrap():
    assert isinstance(step(EMPTY, BLANK, BLANK, callers=[Caller(("other",), f"{CLUSTER.cluster_id:x}")]), Wait)


def test_only_an_unused_id_is_kept():
    replaced = LEADER._replace(members=(A, B, SUCCESSOR))
    assert not step(EMPTY, LEADER).may_keep_id
    assert step(DAMAGED, replaced).may_keep_id
    assert not step(DAMAGED._replace(ids=Metadata(CLUSTER.cluster_id, SUCCESSOR.id)), replaced).may_keep_id


def test_the_files_identify_a_member_with_outdated_flags_also_after_a_crash():
    flags = FLAGS._replace(locate=lambda cluster: None)
    for listed in (C, SUCCESSOR):
        assert step(DAMAGED, LEADER._replace(members=(A, B, listed)), flags=flags).member == listed


@pytest.mark.parametrize("old", [Metadata(1, C.id), Metadata(CLUSTER.cluster_id, B.id)])
def test_the_files_of_another_cluster_or_member_are_not_set_aside(old):
    assert isinstance(step(DAMAGED._replace(ids=old), LEADER), Wait)


def test_a_lagging_peer_does_not_bring_a_removed_member_back():
    without = LEADER._replace(members=(A, B))
    assert isinstance(step(DAMAGED._replace(state=State.REMOVED), without, FOLLOWER), Stop)
    assert isinstance(step(EMPTY, without, FOLLOWER), Wait)


def test_older_releases_take_a_new_member_but_replace_none():
    older = FOLLOWER._replace(version=FIRST, token_hash="")
    assert "member rebuild" in step(EMPTY, older).reason
    assert step(EMPTY, older._replace(members=(A, B, SUCCESSOR))).leader_url is None


def test_another_token_asks_for_a_new_cluster():
    flags = FLAGS._replace(token="another")
    assert isinstance(step(EMPTY, LEADER, FOLLOWER, flags), Wait)
    assert step(EMPTY, LEADER, flags=flags._replace(may_replace=False)) == Serve()


def test_files_with_a_history_yield_only_to_a_leader_that_shows_it_or_continues_it():
    own = DAMAGED._replace(directory=Directory(histories=(5,)))
    for histories, yields in (((5,), True), ((5, 6), True), ((6,), False), ((), False)):
        assert isinstance(step(own, LEADER._replace(histories=histories)), Replace) == yields
    assert isinstance(step(own, LEADER._replace(histories=(6,)), FOLLOWER._replace(histories=(5, 6))), Replace)
    for url, history in itertools.product((URL_A, URL_B), (0, 5, 6)):  # release 0.8
        verdict = step(own, LEADER, callers=[Caller((url,), "", history)])
        assert isinstance(verdict, Replace) == ((url, history) == (URL_A, 5))


def test_files_do_not_yield_to_a_rolled_back_leader_unless_it_was_forced():
    own = DAMAGED._replace(directory=Directory(peers={A.id: KnownPeer(1, 2)}, histories=(5,)))
    for runs, histories, yields in (((1, 2, 3), (5,), True), ((1, 3), (5,), False), ((1, 3), (5, 6), True)):
        leader = LEADER._replace(home=A.peer_urls, runs=runs, histories=histories)
        assert isinstance(step(own, leader), Replace) == yields


def test_a_caller_of_another_cluster_counts_only_if_the_flags_leave_the_cluster_open():
    def joins(flags, a, cluster_id=1):
        unlisted = {"caller": LEADER._replace(cluster_id=cluster_id)}
        return isinstance(decide(EMPTY, Survey(flags, {URL_A: a, URL_B: "down"}, unlisted)), Replace)

    existing = FLAGS._replace(is_new=False)
    assert [joins(FLAGS, "down"), joins(FLAGS, BLANK), joins(existing, WAITING)] == [False] * 3
    assert [joins(FLAGS, "down", CLUSTER.cluster_id), joins(existing, "down")] == [True] * 2
    assert not joins(existing._replace(name="another"), "down")


def test_a_member_may_move_or_be_renamed_but_not_take_both_from_another_member():
    own, new = Volume(State.INTACT, ids=DAMAGED.ids, members=CLUSTER), ("http://127.0.0.1:9",)
    for name, urls, initial in (
        ("c", new, INITIAL | {"c": new}),
        ("c", (URL_B,), INITIAL | {"b": (URL_C,), "c": (URL_B,)}),
        ("b", (URL_C,), INITIAL),
        ("default", new, {"default": new}),
    ):
        assert decide(own, Survey(FLAGS._replace(name=name, peer_urls=urls, initial=initial))) == Serve()
    at_b = FLAGS._replace(name="b", peer_urls=(URL_B,))
    assert isinstance(decide(own, Survey(at_b._replace(initial={}))), Wait)
    assert isinstance(decide(own._replace(members=Membership(1, [C])), Survey(at_b._replace(may_replace=False))), Wait)


def test_another_members_files_are_used_only_if_that_member_holds_this_ones():
    own, at_b = Volume(State.INTACT, ids=DAMAGED.ids, members=CLUSTER), FLAGS._replace(name="b", peer_urls=(URL_B,))
    for url, home in itertools.product((URL_A, URL_C), ((), (URL_A,), (URL_B,), (URL_C,))):
        verdict = decide(own, Survey(at_b, {url: WAITING._replace(home=home)}))
        assert isinstance(verdict, Serve) == ((url, home) == (URL_C, (URL_B,)))


def test_files_of_another_cluster_wait_from_a_foreign_quorum_until_a_peer_has_their_cluster():
    other = Membership.bootstrap(INITIAL, "another token")
    own = Volume(State.INTACT, ids=Metadata(other.cluster_id, member_at((URL_C,), other).id), members=other)
    kin, unrelated = WAITING._replace(cluster_id=other.cluster_id), LEADER._replace(members=(A, B))
    for is_new in (True, False):
        assert isinstance(decide(own, Survey(FLAGS._replace(is_new=is_new))), Wait)
    assert step(own._replace(directory=Directory(Origin.RESTORED)), LEADER) == Serve()
    assert isinstance(step(own._replace(directory=Directory(Origin.RESTORED, id=1)), LEADER), Wait)
    for unconfigured in (URL_C, "http://127.0.0.1:9"):  # the member itself, or the cluster that lost this volume
        assert isinstance(decide(own, Survey(FLAGS, {URL_A: LEADER, unconfigured: kin})), Wait)
    for peers in itertools.product(["down", WAITING, FOLLOWER, LEADER, kin, unrelated], repeat=2):
        has_quorum = LEADER in peers or peers == (FOLLOWER, FOLLOWER)
        assert isinstance(step(own, *peers), Wait) == (has_quorum and kin not in peers)
        assert isinstance(step(own._replace(reason="it waits"), *peers), Wait) == (kin not in peers)


def test_a_member_whose_flags_match_its_files_starts_without_asking():
    own = Volume(State.INTACT, ids=DAMAGED.ids, members=CLUSTER)
    grown = FLAGS._replace(initial=INITIAL | {"d": ("http://127.0.0.1:4",)})
    for flags in (FLAGS, grown, grown._replace(is_new=False)):
        assert decide(own, Survey(flags)) == Serve()


def test_a_founder_that_was_added_again_does_not_bootstrap_with_its_old_id():
    flags = FLAGS._replace(may_replace=False)
    assert "state existing" in step(EMPTY, LEADER._replace(members=(A, B, SUCCESSOR)), flags=flags).reason
    assert step(EMPTY, LEADER._replace(members=(A, B, C._replace(client_urls=()))), flags=flags) == Serve()


def test_a_report_of_release_0_8_has_no_history():
    fields = json.loads(LEADER.encode())
    del fields["histories"], fields["runs"], fields["home"]
    assert decode(json.dumps(fields).encode()) == LEADER


def test_a_malformed_report_is_a_failed_request():
    assert decode(LEADER.encode()) == LEADER
    fields = json.loads(LEADER.encode())
    for name, value in itertools.product(fields, (None, 1.5, [{"id": 1, "peerURLs": [1]}])):
        with pytest.raises(DialError):
            decode(json.dumps(fields | {name: value}).encode())


@pytest.mark.parametrize(("known_index", "verdict"), [(99, Serve), (100, Serve), (101, Replace)])
def test_a_single_lost_entry_is_a_loss(known_index, verdict):
    own = Volume(State.INTACT, directory=Directory(id=7), last_index=100)
    assert isinstance(decide(own, Handshake(Introduction(1, 0, False, 7, 0, known_index))), verdict)


def test_the_volume_of_an_earlier_cluster_of_one_at_the_same_address_waits():
    alone = Membership.bootstrap({"c": (URL_C,)}, "token")
    own = Volume(State.INTACT, ids=Metadata(alone.cluster_id, C.id), members=alone)
    assert isinstance(step(own, LEADER), Wait)
