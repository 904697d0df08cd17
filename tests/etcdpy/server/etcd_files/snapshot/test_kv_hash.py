"""Members agree on etcd's hash, whenever they have loaded a snapshot. tests/programs compares it with etcd."""

from contextlib import nullcontext
from random import Random

import pytest

from cluster.members.cluster_version import Version
from etcdpy.server.etcd_files.snapshot.kv_hash import kv_hash
from etcdpy.server.snapshot_rows import unpacked
from etcdpy.server.v3.commands import Compact, DeleteRange, Put, Txn
from etcdpy.server.v3.state_machine import VersionedStateMachine
from etcdpy.server.v3.store.repack import repack


def hash_of(machine, between_steps=lambda: None):
    steps = kv_hash(machine.store.keys, machine.store.revision)
    try:
        while True:
            next(steps)
            between_steps()
    except StopIteration as end:
        return end.value


@pytest.mark.parametrize("seed", range(5))
def test_members_agree_before_and_after_an_upgrade(seed):
    dice, members = Random(seed), [VersionedStateMachine() for _ in range(3)]
    for version, longest_row in ((Version(0, 4), 6), (Version(0, 5), 7)):
        for step in range(1, 20):
            puts = [Put(b"%d" % key) for key in dice.sample(range(60), 4)]
            command = Txn((), puts, ()) if step % 5 else Compact(members[0].store.revision - dice.randrange(2))
            for member in members:
                member.term_began(version)
                member.apply_one(command, 0)
            restarted = dice.choice(members[1:])
            restarted.load_store(list(restarted.dump_store()))
            assert len({(hash_of(member), b"".join(member.dump_store())) for member in members}) == 1
        rows = [row for row in unpacked(members[0].dump_store()) if isinstance(row, tuple)]
        assert max(map(len, rows)) == longest_row, "version 0.4 can read only six fields"


@pytest.mark.parametrize("seed", range(5))
def test_repacking_during_the_calculation_does_not_change_the_hash(seed):
    dice, member = Random(seed), VersionedStateMachine()
    for step in range(1, 260):
        key = b"%d" % dice.randrange(60)
        member.apply_one(Put(key, dice.randbytes(3)) if dice.random() < 0.8 else DeleteRange(key), 0)
        if step % 50 == 0:
            member.apply_one(Compact(member.store.revision - dice.randrange(9)), 0)
            member.store.trim(dice.randrange(20, 100))
    assert hash_of(member) == hash_of(member, lambda: list(repack(member.store, nullcontext)))
