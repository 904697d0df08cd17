"""The check "at rest" passes a sound member, and names each kind of leak."""

import re
from contextlib import closing

import pytest

from tests.jepsen.at_rest import AtRest
from tests.jepsen.bug import plant
from tests.jepsen.verdict import PASSED
from tests.support.cluster import Cluster

WATCH = '{"create_request": {"key": "YQ=="}}'


def come_and_go(member):
    assert member.put("/large", value="v" * 500_000).status == 201
    assert member.request("POST", "/v3/maintenance/snapshot", "{}").status == 200
    for request in (("GET", "/v2/keys/a?wait=true"), ("POST", "/v3/watch", WATCH)):
        with closing(member.connection()) as connection:
            connection.request(*request)
            assert connection.getresponse().status == 200


def test_a_member_is_at_rest_only_after_its_last_client():
    with Cluster(1) as cluster:
        [member], at_rest = cluster.members, AtRest(cluster.members)
        come_and_go(member)
        with closing(member.connection()) as connection:
            connection.request("POST", "/v3/watch", WATCH)
            assert b"created" in connection.getresponse().readline()
            assert re.search(r"\d watch streams, \d waiting calls", at_rest.verdict(0).reason)
        assert at_rest.verdict() == PASSED
        member.kill()
        assert at_rest.verdict(0).conclusion == "void"


@pytest.mark.parametrize(
    ("bug", "left"),
    [
        ("watches_leak", "1 v2 watches, 1 v3 watches"),
        ("reservations_leak", "reserved bytes"),
        ("pins_leak", "pins"),
        ("connections_leak", r"tasks, \d+ descriptors"),
    ],
)
def test_a_planted_leak_is_found(bug, left):
    with Cluster(1, start=False) as cluster:
        plant(bug, cluster.members)
        cluster.start()
        at_rest = AtRest(cluster.members)
        come_and_go(cluster.members[0])
        verdict = at_rest.verdict(0.5)
    assert verdict.conclusion == "violated"
    assert re.search(left, verdict.reason)
