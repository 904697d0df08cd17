"""A follower expects a long silence only before commands that delete or compare many keys."""

import pytest

from cluster.state_machine import Position
from etcdpy.server.member.commands import SECONDS_PER_KEY
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2 import commands as v2
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import (
    Admitted,
    Caller,
    Compare,
    DeleteRange,
    LeaseExpire,
    LeaseGrant,
    LeaseRevoke,
    OnBehalf,
    Put,
    Txn,
)


@pytest.mark.parametrize(
    ("command", "keys"),
    [
        (Put(b"k0"), 0),
        (DeleteRange(b"k0"), 0),  # too quick for an estimate
        (DeleteRange(b"k", b"l"), 10),
        (Admitted(None, OnBehalf(Caller("ann", 1), Txn((), [DeleteRange(b"k0")], [DeleteRange(b"k", b"\0")]))), 10),
        (Txn([Compare(b"k", b"l", 0, 0, 0)] * 3, [Put(b"a")], []), 5),
        (Txn([Compare(b"k", b"l", 0, 0, 0)] * 30_000, [], []), 0),  # refused at once
        (LeaseRevoke(7), 5),
        (LeaseExpire([7, 8]), 5),
        (v2.WithPassword(v2.Access("ann", "/a", True, True), "", v2.Delete("/a", True, True)), 4),
        (v2.Delete("/a", True, False), 0),
        (v2.Delete("/a/b/0/none", True, True), 0),
    ],
)
def test_the_time_follows_the_number_of_deleted_keys(command, keys):
    machine = StateMachine(Store())
    puts = [Put(b"k%d" % number, lease=7 * (number % 2)) for number in range(10)]
    machine.apply([LeaseGrant(7, 60), *puts], Position(1, 1, 0))
    for number in range(3):
        machine.v2.store.set(f"/a/b/{number}", "", False, None, False, 0)
    assert machine.expected_seconds([command]) == pytest.approx(keys * SECONDS_PER_KEY)
    assert not machine.is_quick(command) or keys <= 1
