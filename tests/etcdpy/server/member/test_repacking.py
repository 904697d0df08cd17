"""tests/faults/test_changing_sizes.py measures the memory of a real member."""

import random

import pytest

from cluster.state_machine import Position
from etcdpy.server.member import repacking
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.commands import Delete, Set
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import Compact, DeleteRange, Put


def test_a_process_with_gaps_copies_each_value_once_in_steps_and_keeps_its_state(monkeypatch):
    def values():
        keys = state.v3.store.keys
        puts = [one for revision in range(2, keys.revision) for one in keys.history.at(revision)]
        return [one.value for one in (*puts, state.v2.store.root.children["a"].children["b"])]

    def run(pending, done):
        steps.append(len(list(pending)))
        done(None)

    state, steps, resident = StateMachine(Store()), [], 0
    monkeypatch.setattr(repacking, "resident_bytes", lambda: resident)
    monkeypatch.setattr(repacking, "MIN_CHANGE_BYTES", 1000)
    job = repacking.Repacking(state, run)
    commands = [Put(b"%d" % (number % 2500), b"value %d" % number) for number in range(3000)]
    state.apply([*commands, DeleteRange(b"1", b"2"), Set("/a/b", "\udcffü", False, None, False)], Position(1, 1, 1))
    before, dump = values(), list(state.dump())
    job.tick()
    assert steps == []
    resident = 1 << 30
    job.tick()
    job.tick()
    assert (len(steps), steps[0] > 5, list(state.dump())) == (1, True, dump)
    assert not any(old is new for old, new in zip(before, values(), strict=True))


@pytest.mark.parametrize(("keys", "size", "growth"), [(200, 300, 0), (10, 100_000, 100_000)])
def test_a_store_that_is_replaced_at_a_constant_size_is_repacked_too(monkeypatch, keys, size, growth):
    def write(number):
        return Set(f"/{number:04}", "v" * size, False, None, False)

    state, started, resident = StateMachine(Store()), [], 1 << 30
    monkeypatch.setattr(repacking, "resident_bytes", lambda: resident)
    monkeypatch.setattr(repacking, "MIN_CHANGE_BYTES", 1000)
    state.apply([*map(write, range(keys))], Position(1, 1, 1))
    job = repacking.Repacking(state, lambda steps, done: started.append(steps))
    job.tick()
    assert not started
    for number in range(keys):
        state.apply([Delete(f"/{number:04}", False, False), write(keys + number)], Position(1, 1, 1))
        resident += growth
        job.tick()
    assert started


@pytest.mark.parametrize("seed", range(5))
def test_writes_compactions_and_snapshots_between_its_steps_notice_nothing(monkeypatch, seed):
    def command():
        key, value = str(chance.randrange(30)), str(chance.random())
        writes = [Put(key.encode(), value.encode()), Set(f"/{key[0]}/{key}", value, False, None, False)]
        removals = [DeleteRange(key.encode(), b"3"), Delete(f"/{key[0]}", True, True), Compact(twin.v3.store.revision)]
        return chance.choice(writes * 5 + removals)

    def endless():
        while True:
            yield from repacking.Repacking(state, None)._steps()

    monkeypatch.setattr(repacking, "STEP_BYTES", 1)
    chance, state, twin, steps = random.Random(seed), StateMachine(Store()), StateMachine(Store()), endless()
    for _ in range(10):
        frozen, expected = state.freeze(), b"".join(twin.dump())
        for _ in range(40):
            commands = [command()]
            for one in (state, twin):
                one.apply(commands, Position(1, 1, 1))
                if (store := one.v3.store).may_trim(store.keys.compacted):
                    store.trim(3)
            next(steps)
        assert b"".join(frozen.dump()) == expected
        frozen.close()
        for one in (state, twin) if chance.random() < 0.3 else ():
            one.load(list(one.dump()))
