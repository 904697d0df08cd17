"""A frozen state stays as it was, whatever happens to the stores while it is written."""

import sys
from random import Random

import pytest

from cluster.state_machine import Position
from etcdpy.server.etcd_files.snapshot import writing
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2 import commands as v2
from etcdpy.server.v2.store.store import HISTORY_CAPACITY, Store
from etcdpy.server.v3.commands import Compact, DeleteRange, LeaseGrant, LeaseRenew, LeaseRevoke, Put, Txn, UserAdd
from tests.support.etcd_format import encoded

SECOND = 10**9
NOW = 1_700_000_000 * SECOND


class Member:
    def __init__(self, seed):
        self.random, self.machine, self.now_ns = Random(seed), StateMachine(Store()), NOW
        self.store = self.machine.v3.store

    def apply(self, *commands):
        self.machine.apply(commands, Position(1, 1, self.now_ns))

    def change(self, count):
        random = self.random
        for _ in range(count):
            self.now_ns += SECOND // 10
            self.apply(random.choice((self.of_v2, self.of_v3))())
            if self.store.may_trim(self.store.keys.compacted):
                self.store.trim(random.randint(1, 100))

    def of_v2(self):
        random = self.random
        path = "".join(f"/{random.choice('abcd_')}" for _ in range(random.choice((1, 2, 3, 3, 3, 3))))
        ttl, value = random.choice((None, None, 3 * SECOND, 90 * SECOND)), "v" * random.randrange(9000)
        return random.choice(
            [v2.Set(path, value, False, ttl, False)] * 5
            + [v2.Set(path, "", True, ttl, False), v2.Update(path, value, ttl, False), v2.Update(path, "", ttl, True)]
            + [v2.Delete(path, True, True), v2.Sync(), v2.UserPut(path, "hash", [], [], [], False)]
        )

    def of_v3(self):
        random = self.random
        key, lease = b"%02d" % random.randrange(80), random.randrange(4)
        put = Put(key, random.randbytes(random.randrange(9000)), lease)
        return random.choice(
            [put] * 9
            + [
                DeleteRange(key),
                DeleteRange(key, key[:1] + b"9"),
                Txn((), (put, Put(b"-" + key), DeleteRange(b"7")), ()),
            ]
            + [LeaseGrant(lease or 1, 60)] * 3
            + [LeaseRenew([lease]), LeaseRevoke(lease), UserAdd(str(key), "hash")]
            + [Compact(max(self.store.revision - random.randrange(20), 1))]
        )

    def while_changing(self, pieces):
        self.change(self.random.randrange(30))
        taken = []
        for piece in pieces:
            taken.append(piece)
            self.change(self.random.randrange(12))
        return b"".join(taken)


@pytest.mark.parametrize("seed", range(15))
def test_a_snapshot_and_a_backup_have_the_state_of_their_moment(seed):
    member = Member(seed)
    machine = member.machine
    member.change(member.random.choice((0, 30, 600, 600)))
    expected, snapshot = b"".join(machine.dump()), machine.freeze()
    member.change(20)
    expected_backup, backup = b"".join(encoded(machine.v2, machine.v3, NOW)), machine.freeze()
    pieces = writing.encoded_from(backup.dump_v2, backup.keys, machine.v3, NOW)
    assert member.while_changing(snapshot.dump()) == expected
    snapshot.close()
    assert member.while_changing(pieces) == expected_backup
    backup.close()

    again = StateMachine(Store())
    again.load(machine.dump())
    assert b"".join(again.dump()) == b"".join(machine.dump())
    assert again.v2.store.deadlines.live() == machine.v2.store.deadlines.live()


def test_compaction_waits_only_for_the_first_steps_and_written_values_are_let_go():
    member = Member(1)
    values = [member.random.randbytes(100_000) for _ in range(20)]
    member.apply(*[Put(b"%02d" % number, value) for number, value in enumerate(values)])
    pieces = member.machine.freeze().dump()
    member.apply(DeleteRange(b"\0", b"\0"), Put(b"other"), Compact(member.store.revision + 2))
    assert not member.store.may_trim(member.store.revision)
    while not next(pieces):
        pass
    assert member.store.may_trim(member.store.revision)
    assert not member.store.trim(1000)
    for _ in range(10):
        next(pieces)
    assert sys.getrefcount(values[0]) + 1 == sys.getrefcount(values[-1])


@pytest.mark.parametrize("path", ["/job", "/jobs/today/first"])
def test_a_slow_backup_keeps_no_v2_value_that_came_after_it(path):
    member = Member(1)
    frozen, value = member.machine.freeze(), member.random.randbytes(1000).hex()
    unused = sys.getrefcount(value)
    member.apply(v2.Set(path, value, False, None, False), v2.Update(path, value, None, False))
    member.apply(v2.Delete("/" + path.split("/")[1], True, True))
    member.apply(*[v2.Set("/other", "", False, None, False)] * HISTORY_CAPACITY)
    assert sys.getrefcount(value) == unused
    frozen.close()


def test_a_member_that_installs_a_snapshot_drops_its_old_keys_first():
    leader, follower = Member(1), Member(2)
    leader.apply(Put(b"a", b"1"), Put(b"b", b"2"))
    follower.apply(Put(b"a", b"1"))
    sizes = []

    def pieces():
        for piece in leader.machine.dump():
            sizes.append(follower.store.bytes)
            yield piece

    follower.machine.load(pieces())
    assert (sizes[-1], follower.store.bytes) == (0, leader.store.bytes)
