"""All members take the same first state from the log, wherever they restore a snapshot."""

import random

import pytest

from cluster.members import first_state
from cluster.members.cluster_version import FIRST, Version
from cluster.members.first_state import FirstState, parts_of


@pytest.mark.parametrize("seed", range(30))
def test_of_competing_and_failing_senders_one_whole_dump_is_loaded(seed, monkeypatch):
    monkeypatch.setattr(first_state, "PART_BYTES", 8)
    chance, loads, restored_loads = random.Random(seed), [], []
    dumps = [[chance.randbytes(chance.randrange(20)) for _ in range(3)] for _ in range(3)]
    state, senders, index = FirstState(lambda pieces: loads.append(list(pieces))), {}, 1
    snapshot = state.pack()
    while state.is_open or chance.random() < 0.9:
        sender = chance.randrange(3)
        if sender not in senders or chance.random() < 0.05:
            senders[sender] = parts_of(dumps[sender], state.step)
        part = next(senders[sender], None)
        if part is not None:
            assert Version.parse(part) == FIRST, "release 0.5 takes it for no change"
            restored = FirstState(lambda pieces: restored_loads.append(list(pieces)))
            restored.restore(index, snapshot)
            counts = state.apply(part)
            assert restored.apply(part) == counts
            index, snapshot = index + 1, restored.pack()
        if part is None or not counts:
            del senders[sender]
    assert loads == restored_loads
    assert loads in [[dump] for dump in dumps]


def test_nothing_is_loaded_after_a_command_or_a_snapshot_of_an_older_release():
    after_command, after_snapshot = FirstState(pytest.fail), FirstState(pytest.fail)
    after_command.settle()
    after_snapshot.restore(5, [])
    (part,) = parts_of([b"late"], 0)
    assert not after_command.apply(part)
    assert not after_snapshot.apply(part)


def test_a_snapshot_has_the_deferred_events():
    state, restored = FirstState(pytest.fail), FirstState(pytest.fail)
    state.deferred += ["0.1.0", [2, 1, 5]]
    restored.restore(2, state.pack())
    assert restored.deferred == state.deferred
    restored.restore(9, [])
    assert not restored.deferred
