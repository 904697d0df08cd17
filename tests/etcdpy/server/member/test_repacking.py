"""tests/faults/test_changing_sizes.py measures the memory of a real member."""

from cluster.state_machine import Position
from etcdpy.server.member import repacking
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.commands import Set
from etcdpy.server.v2.store.store import Store
from etcdpy.server.v3.commands import DeleteRange, Put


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
