"""The small modules of this folder: the limits for descriptors."""

from __future__ import annotations

import resource

from etcdpy.server.process.descriptors import RESERVED, limit_for_clients, limit_for_peers, raise_limit
from tests.etcdpy.server.process.limit import set_limit


def test_the_soft_limit_is_raised_to_the_hard_limit() -> None:
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    set_limit(600)
    raise_limit()
    assert resource.getrlimit(resource.RLIMIT_NOFILE) == (hard, hard)
    raise_limit()


def test_clients_leave_descriptors_for_peers() -> None:
    set_limit(600)
    assert limit_for_clients() < limit_for_peers() < 600


def test_clients_get_most_descriptors_of_a_low_limit() -> None:
    set_limit(RESERVED)
    assert limit_for_clients() > RESERVED // 2


def test_a_higher_limit_reserves_no_more_descriptors() -> None:
    for limit in (600, 1000):
        set_limit(limit)
        assert limit_for_clients() == limit - RESERVED
