"""When which fault happens. The faults do nothing here, but take their time."""

from __future__ import annotations

import asyncio
import json
import random
from pathlib import Path
from typing import Any

import pytest

from tests.jepsen import nemesis
from tests.jepsen.cluster import Cluster
from tests.jepsen.fault import Fault, Layer
from tests.jepsen.history import Fault as Happened
from tests.jepsen.history import Recorder, history_of
from tests.jepsen.nemesis import Nemesis, one_round

LAYERS: dict[str, Layer] = {"kill": "process", "pause": "process", "partition": "network", "clock": "clock"}


def fault(fault_name: str, fault_layer: Layer) -> Fault:
    class Nothing(Fault):
        name = fault_name
        layer = fault_layer
        effect = "a start"

        async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
            self.had_effect = True
            return {"members": ["m1"]}

        async def stop(self, cluster: Cluster) -> None:
            pass

    return Nothing()


FAULTS = [fault(name, layer) for name, layer in LAYERS.items()]


@pytest.fixture
def happened(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[Happened]:
    """A run that is too short for a whole round."""
    monkeypatch.setattr(nemesis, "QUIET_SECONDS", (0.01, 0.02))
    monkeypatch.setattr(nemesis, "FAULT_SECONDS", (0.02, 0.05))
    recorder = Recorder(tmp_path / "history.jsonl")
    cluster: Any = None
    asyncio.run(Nemesis(FAULTS, cluster, recorder).run(0.01, random.Random(1)))
    recorder.close()
    return history_of(map(json.loads, (tmp_path / "history.jsonl").read_text().splitlines())).faults


def test_each_fault_happens_even_in_a_short_run_and_ends(happened: list[Happened]) -> None:
    assert {fault.name for fault in happened} == LAYERS.keys()
    assert all(fault.start < fault.stop < float("inf") for fault in happened)


def test_a_round_has_each_fault_once_and_only_different_layers_together() -> None:
    rounds = [list(one_round(FAULTS, random.Random(seed))) for seed in range(100)]
    for groups in rounds:
        assert sorted(fault.name for group in groups for fault in group) == sorted(LAYERS)
        assert all(len({fault.layer for fault in group}) == len(group) for group in groups)
    assert {len(group) for groups in rounds for group in groups} == {1, 2}


@pytest.mark.parametrize("shows_alone", [True, False])
def test_a_fault_whose_effect_another_one_hid_gets_a_few_more_turns_alone(tmp_path, monkeypatch, shows_alone):
    """A blocked log hides the last words of a wiped member, for example."""
    monkeypatch.setattr(nemesis, "QUIET_SECONDS", (0.001, 0.002))
    monkeypatch.setattr(nemesis, "FAULT_SECONDS", (0.001, 0.002))
    hidden, other = fault("wiped-disk", "process"), fault("blocked-log", "log")
    turns = []

    async def observe(cluster):
        turns.append(dict(run.in_force))
        hidden.had_effect = shows_alone and len(turns) > 1

    hidden.observe = observe
    recorder = Recorder(tmp_path / "history.jsonl")
    run = Nemesis([hidden, other], None, recorder)
    asyncio.run(run.run(0, random.Random(1)))
    recorder.close()
    assert turns[1:] == [{"wiped-disk": "wiped-disk m1"}] * (1 if shows_alone else nemesis.ROUNDS)
    assert (hidden.missing_effect() is None) == shows_alone
