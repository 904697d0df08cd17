"""A leader replaces only a silent member whose own address confirms the request."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from cluster.errors import RequestTimeout
from cluster.member_changes.replacements import Replacements
from cluster.members.cluster_version import Version
from cluster.members.membership import Member, Membership
from cluster.transport.reports import Report

CONFIRMED = Report(7, version=Version(0, 8), gives_up=3)


@pytest.mark.parametrize(
    ("state", "report", "refusal"),
    [
        ({}, CONFIRMED, ""),
        ({}, "connection refused", "cannot verify"),
        ({}, CONFIRMED._replace(gives_up=0), "has not asked"),
        ({}, CONFIRMED._replace(cluster_id=8), "has not asked"),
        ({"cluster_version": "0.9.0"}, CONFIRMED, "the member runs 0.8.0"),
        ({"cluster_version": "0.7.0"}, CONFIRMED, "member rebuild"),
        ({"reachable": lambda: {3}}, CONFIRMED, "still alive"),
        ({"silent_seconds": lambda _: 0.5}, CONFIRMED, "still alive"),
        ({"silent_seconds": Mock(side_effect=[5, 0])}, CONFIRMED, "still alive"),
        ({"is_leader": False}, CONFIRMED, "leader has changed"),
        ({"read_index": lambda done: done(RequestTimeout())}, CONFIRMED, "quorum"),
    ],
)
def test_the_conditions_of_a_replacement(state, report, refusal):
    node = Mock(
        membership=Membership(7, [Member(3, "c", ("peer",), ("client",))]),
        cluster_version="0.8.0",
        reachable=set,
        silent_seconds=lambda _: 5,
        read_index=lambda done: done(None),
        replace_member=Mock(side_effect=lambda _, done: done(None)),
    )
    node.configure_mock(**state)
    replacements, results = Replacements(node, 1.0, lambda _, done: done(report)), []
    replacements.request(3, results.append, may_keep_id=True)
    [result] = results
    assert refusal in result
    assert bool(result) == bool(refusal)
    assert node.replace_member.call_count == replacements.count == (0 if refusal else 1)
