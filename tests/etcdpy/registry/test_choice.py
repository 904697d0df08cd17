"""The nearest instance is on this host, or else in the same network."""

from __future__ import annotations

import socket
from itertools import pairwise

import pytest

from etcdpy.client.session import Session
from etcdpy.registry import choice
from etcdpy.registry.choice import Choice
from etcdpy.registry.instance import Instance

HERE = Instance("web", "here", "10.0.1.1", 80)
SAME_HOST = Instance("web", "same host", "172.17.0.2", 80, host=socket.gethostname())
SAME_NETWORK = Instance("web", "same network", "10.0.1.200", 80)
FAR = Instance("web", "far", "10.0.2.1", 80)
IPV6 = Instance("web", "ipv6", "fd00::1", 80)
NAMED = Instance("web", "named", "web.example.com", 80)


def new_choice() -> Choice:
    return Choice(Session("http://10.0.0.1", None, None, 5.0))


@pytest.mark.parametrize(
    ("instances", "nearest"),
    [
        ([FAR, SAME_NETWORK, HERE, SAME_HOST, IPV6, NAMED], {"here", "same host"}),
        ([FAR, SAME_NETWORK, IPV6, NAMED], {"same network"}),
        ([FAR, IPV6, NAMED], {"far", "ipv6", "named"}),
        ([], set()),
    ],
)
def test_the_nearest_instances_take_turns(
    instances: list[Instance], nearest: set[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(choice, "own_address", lambda session: "10.0.1.1")
    one = new_choice()
    chosen = [found.id for found in (one.choose(instances, "nearest") for _ in range(6)) if found]
    assert set(chosen) == nearest
    assert all(a != b for a, b in pairwise(chosen)) or len(nearest) < 2


@pytest.mark.parametrize(
    ("own", "other", "is_near"),
    [("fd00::7", "fd00::1:2:3:4", True), ("fd00::7", "fd00:0:0:1::7", False), ("here.example", "web.example", False)],
)
def test_a_network_has_64_bits_in_ipv6_and_a_name_has_none(
    own: str, other: str, is_near: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(choice, "own_address", lambda session: own)
    one, instances = new_choice(), [FAR, Instance("web", "other", other, 80)]
    assert (FAR not in {one.choose(instances, "nearest") for _ in instances}) == is_near


def test_only_the_order_nearest_prefers_an_instance_and_only_random_repeats_one() -> None:
    one, instances = new_choice(), [FAR, SAME_HOST]
    assert {one.choose(instances, "round-robin") for _ in instances} == {*instances}
    assert any(a == b for a, b in pairwise(one.choose(instances, "random") for _ in range(100)))


def test_programs_that_start_together_begin_with_different_instances() -> None:
    assert {new_choice().choose([FAR, HERE], "round-robin") for _ in range(100)} == {FAR, HERE}
