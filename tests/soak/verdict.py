"""Decides whether a figure still grows in the second half of a run. It has no I/O.

The first half is the warm-up: caches, pools and the allocator fill. The second half has three windows, and the level of
a window is its lower quartile, which bursts on a busy machine don't move. A figure grows if the third level is above
the first by more than noise, and the rise is steady. A leak is steady. A sawtooth comes down again, and a step, as when
a member becomes the leader, comes once.

With an allowance of 2, the levels 90, 92, 94 grow. The levels 90, 90, 94 and 90, 94, 91 do not.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from itertools import pairwise
from statistics import median
from typing import Final, NamedTuple

from etcdpy.server.process.garbage import MUCH_GARBAGE

MB: Final = 1_000_000
WINDOWS: Final = 6
"""Of the whole run."""
SLICES: Final = 12
"""Of the second half."""
LEAST_SAMPLES: Final = 4
"""In a window."""
LARGEST_STEP: Final = 10
"""In allowances. A larger rise is growth even if it comes at once, or begins late."""
LEAST_SHARE: Final = 1 / 3
"""Of its rate, a load must reach this much in the second half."""

Series = Sequence[tuple[float, float]]
"""Seconds since the start, and values."""


class Figure(NamedTuple):
    """`allowance` is the rise from the first window to the third that is still noise."""

    title: str
    allowance: float
    unit: int = 1

    def show(self, value: float) -> str:
        return f"{value / MB:.1f} MB" if self.unit == MB else f"{value:.0f}"


MEMORY: Final = Figure("resident memory", 1.5 * MB, MB)
"""Without the pages of programs and libraries, which the kernel evicts and loads as other work needs."""
DESCRIPTORS: Final = Figure("descriptors", 4)
THREADS: Final = Figure("threads", 2)
FILES: Final = Figure("files", 2)
LOG_BYTES: Final = Figure("bytes in WAL and archive segments", 68 * MB, MB)
"""A member deletes its WAL in files of 64 MiB, and one such tooth can be longer than the second half."""
OTHER_BYTES: Final = Figure("bytes in other files", 1 * MB, MB)
FIGURES: Final = (MEMORY, DESCRIPTORS, THREADS, FILES, LOG_BYTES, OTHER_BYTES)

WARM_SECONDS: Final = 600
"""In a shorter run, the warm-up goes on in the second half. So the allowances are larger there."""
RESTARTED_ALLOWANCES: Final = 4
"""For the memory of a member that restarts: it depends on how much of its WAL the member has read at its start."""
IDLE_AGENT_MEMORY: Final = 90 * MB
"""An idle host without a member needs less, as docs/reference/run/sizing.md says."""


class Load(NamedTuple):
    """`rate` is the planned number a second. `done` counts the successes since the start."""

    rate: float
    done: Series

    def reached(self, seconds: float) -> float:
        """The successes a second in the second half."""
        before = max((count for at, count in self.done if at <= seconds / 2), default=0)
        return (max((count for _, count in self.done), default=0) - before) / (seconds / 2)


class Peaks(NamedTuple):
    """A member's highest `dbSize`, and its highest resident memory, with all pages."""

    db_size: float = 0
    memory: float = 0

    @property
    def limit(self) -> float:
        """The sizing table of docs/reference/run/sizing.md."""
        return 1.5 * self.db_size + 150 * MB


class Record(NamedTuple):
    """What a run of `seconds` has measured. `figures` are by process, and `peaks` by member."""

    seconds: float
    figures: Mapping[str, Mapping[Figure, Series]]
    peaks: Mapping[str, Peaks]
    loads: Mapping[str, Load]
    restarted: Sequence[str] = ()
    """The members that have a new life in each window."""
    idle_agent_memory: float = 0
    """The highest resident memory of an idle agent without a member, with all pages."""


class Trend(NamedTuple):
    levels: list[float]
    allowance: float
    grows: bool


def trend(record: Record, process: str, figure: Figure) -> Trend | None:
    """None if a window has too few samples."""
    series = record.figures[process].get(figure, ())
    windows = _parts(series, record.seconds, WINDOWS // 2)
    if any(len(window) < LEAST_SAMPLES for window in windows):
        return None
    levels = [_quartile(window, 1) for window in windows]
    allowance = figure.allowance * max(1, WARM_SECONDS / record.seconds)
    if figure is MEMORY and process not in record.restarted:
        # Each stall that is longer than those before raises the memory for good, so there may be several steps. But
        # only a leak raises it most of the time.
        slices = [_quartile(part, 1) for part in _parts(series, record.seconds, SLICES) if part]
        is_steady = median(_rises(slices)) * SLICES > allowance or _climbs(series, record.seconds, allowance)
    else:
        # Descriptors vary with the latency. A leak varies in a window, too, but only by a quarter of its whole rise.
        spread = median(_quartile(window, 3) - _quartile(window, 1) for window in windows)
        allowance = max(allowance * (RESTARTED_ALLOWANCES if figure is MEMORY else 1), 2 * spread)
        is_steady = min(_rises(levels)) > allowance / 4
    return Trend(levels, allowance, levels[-1] - levels[0] > allowance * (1 if is_steady else LARGEST_STEP))


def _climbs(series: Series, seconds: float, allowance: float) -> bool:
    """Whether each window of the whole run is above the one before. A leak at each restart of a peer is such a stair,
    and the second half alone has too few of its steps to tell them from chance."""
    levels = [_quartile(part, 1) for part in _parts(series, seconds, WINDOWS, since=0) if part]
    return min(_rises(levels)) > allowance


def _parts(series: Series, seconds: float, count: int, since: float = 1 / 2) -> list[list[float]]:
    """The sorted values in equal parts of the run, by default of its second half."""
    bounds = [seconds * (since + (1 - since) * number / count) for number in range(count + 1)]
    return [sorted(value for at, value in series if begin <= at < end) for begin, end in pairwise(bounds)]


def _quartile(values: Sequence[float], number: int) -> float:
    return values[len(values) * number // 4]


def _rises(levels: Sequence[float]) -> list[float]:
    return [after - before for before, after in pairwise(levels)]


class Verdict(NamedTuple):
    """`gaps` say why the run proves nothing."""

    failures: list[str]
    gaps: list[str]

    @property
    def word(self) -> str:
        return "failed" if self.failures else "void" if self.gaps else "passed"


def judge(record: Record) -> Verdict:
    verdict = Verdict([], [])
    for process, figures in record.figures.items():
        for figure in figures:
            if (found := trend(record, process, figure)) is None:
                verdict.gaps.append(f"{process}: too few samples of {figure.title}")
            elif found.grows:
                levels, noise = ", ".join(map(figure.show, found.levels)), figure.show(found.allowance)
                verdict.failures.append(f"{process}: growth of {figure.title}: {levels}; noise is {noise}")
    for member, peaks in record.peaks.items():
        if peaks.memory > peaks.limit:
            used, limit = MEMORY.show(peaks.memory), MEMORY.show(peaks.limit)
            verdict.failures.append(f"{member}: {used} of memory are more than the sizing table's {limit}")
    if record.idle_agent_memory >= IDLE_AGENT_MEMORY:
        used, limit = MEMORY.show(record.idle_agent_memory), MEMORY.show(IDLE_AGENT_MEMORY)
        verdict.failures.append(f"the idle agent: {used} of memory are not less than {limit}")
    for name, load in record.loads.items():
        if (reached := load.reached(record.seconds)) < LEAST_SHARE * load.rate:
            verdict.gaps.append(f"the load `{name}` reached {reached:.2g} of {load.rate:.2g} a second")
    return verdict


def judge_log(process: str, text: str) -> list[str]:
    """The failures that a log shows. The safety net of `garbage.py` turns a leak of cycles into a level line, so only
    its log line tells of that leak."""
    failures = [f"{process} has logged a traceback"] if "Traceback (most recent call last)" in text else []
    garbage = max(map(int, re.findall(r"garbage_objects=(\d+)", text)), default=0)
    if garbage >= MUCH_GARBAGE:
        failures.append(f"{process} leaks reference cycles: a full garbage collection has found {garbage} objects")
    return failures
