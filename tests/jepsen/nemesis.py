"""Starts and stops the faults of a run, and writes down when."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Iterator, Sequence
from typing import Final

from tests.jepsen.cluster import Cluster
from tests.jepsen.fault import Fault, Layer
from tests.jepsen.history import Recorder

FAULT_SECONDS: Final = (1.0, 6.0)
QUIET_SECONDS: Final = (0.5, 3.0)
ROUNDS: Final = 3
"""Each fault should happen so often, with other members or in another way."""
SHORTEST: Final = 0.5
"""The least share of the usual times. In less time, the members may elect no new leader."""
TAKE_TURNS: Final[frozenset[Layer]] = frozenset({"process", "network"})
"""Faults of these layers mostly follow each other. Two at the same time often leave no majority. Then no client gets an
answer, so no answer can be wrong."""
TOGETHER: Final = 0.2
"""The share of faults that nevertheless begin together with one of another layer."""


class Nemesis:
    def __init__(self, faults: Sequence[Fault], cluster: Cluster, recorder: Recorder) -> None:
        self._faults = faults
        self._cluster = cluster
        self._recorder = recorder
        self.in_force: dict[str, str] = {}
        """The names of the faults, each with a text for people."""

    async def run(self, seconds: float, draw: random.Random) -> None:
        """Each fault happens at least once, even if this takes longer."""
        by_turn = [fault for fault in self._faults if fault.layer in TAKE_TURNS]
        others = [[fault] for fault in self._faults if fault.layer not in TAKE_TURNS]
        try:
            async with asyncio.TaskGroup() as tasks:
                for faults in filter(None, [by_turn, *others]):
                    tasks.create_task(self._run_rounds(faults, seconds, random.Random(draw.random())))
                tasks.create_task(asyncio.sleep(seconds))
            await self._repeat_those_without_effect(draw)
        except asyncio.CancelledError:
            self._cluster.kill()  # so that the threads end that wait for healthy members
            raise

    async def _run_rounds(self, faults: Sequence[Fault], seconds: float, draw: random.Random) -> None:
        """With many faults, they and the pauses are shorter."""
        deadline = time.monotonic() + seconds
        usual = ROUNDS * sum(fault.turns for fault in faults) * (sum(QUIET_SECONDS) + sum(FAULT_SECONDS)) / 2
        pace = max(SHORTEST, min(1.0, seconds / usual))
        is_first_round = True
        while True:
            for group in one_round(faults, draw):
                await asyncio.sleep(pace * draw.uniform(*QUIET_SECONDS))
                if not is_first_round and time.monotonic() >= deadline:
                    return
                duration = pace * draw.uniform(*FAULT_SECONDS)
                await asyncio.gather(*(self._happen(fault, duration, draw) for fault in group))
            is_first_round = False

    async def _repeat_those_without_effect(self, draw: random.Random) -> None:
        """One fault can hide the effect of another: a blocked log loses the last words of a wiped member. So now each
        is alone."""
        for fault in self._faults:
            for _ in range(ROUNDS * fault.turns):
                if fault.missing_effect():
                    await asyncio.sleep(draw.uniform(*QUIET_SECONDS))
                    await self._happen(fault, draw.uniform(*FAULT_SECONDS), draw)

    async def _happen(self, fault: Fault, seconds: float, draw: random.Random) -> None:
        value = await fault.start(self._cluster, draw)
        self._recorder.nemesis(f"start-{fault.name}", **value)
        self.in_force[fault.name] = f"{fault.name} {' '.join(value['members'])}"
        await asyncio.gather(asyncio.sleep(seconds), fault.observe(self._cluster))
        self._recorder.nemesis(f"stop-{fault.name}", members=value["members"])
        await fault.stop(self._cluster)
        del self.in_force[fault.name]


def one_round(faults: Sequence[Fault], draw: random.Random) -> Iterator[list[Fault]]:
    """Each fault as often as it has turns, alone or together with one of another layer."""
    waiting = [fault for fault in faults for _ in range(fault.turns)]
    draw.shuffle(waiting)
    while waiting:
        group = [waiting.pop()]
        if waiting and waiting[-1].layer != group[0].layer and draw.random() < TOGETHER:
            group.append(waiting.pop())
        yield group
