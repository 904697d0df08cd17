"""Decides whether a figure still grows in the second half of a run. It has no I/O.

The first half is the warm-up: caches, pools and the allocator fill. The second half has three windows, and the level of
a window is its lower quartile, which bursts on a busy machine don't move. A leak raises the level from each window to
the next. One step, as when a member becomes the leader, raises it only once, and a sawtooth comes down again.

With an allowance of 2, the levels 90, 92, 94 grow. The levels 90, 90, 94 and 90, 94, 91 do not.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

MB: Final = 1_000_000
WINDOWS: Final = 6
"""Of the whole run."""
LEAST_SAMPLES: Final = 4
"""In a window."""
LARGEST_STEP: Final = 4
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
"""In a shorter run, the allocator still warms up in the second half. So the allowance for memory is larger there."""


def allowance(figure: Figure, seconds: float) -> float:
    return figure.allowance * (max(1, WARM_SECONDS / seconds) if figure is MEMORY else 1)


def levels(series: Series, seconds: float) -> list[float] | None:
    """Those of the second half's windows. None if one has too few samples."""
    bounds = [seconds * number / WINDOWS for number in range(WINDOWS // 2, WINDOWS + 1)]
    windows = [sorted(value for at, value in series if begin <= at < end) for begin, end in pairwise(bounds)]
    if any(len(window) < LEAST_SAMPLES for window in windows):
        return None
    return [window[len(window) // 4] for window in windows]


def grows(levels: Sequence[float], allowance: float) -> bool:
    rise = levels[-1] - levels[0]
    is_steady = all(after - before > allowance / 4 for before, after in pairwise(levels))
    return rise > (allowance if is_steady else LARGEST_STEP * allowance)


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
        """The sizing table of docs/install.md."""
        return 1.5 * self.db_size + 150 * MB


class Record(NamedTuple):
    """What a run of `seconds` has measured. `figures` are by process, and `peaks` by member."""

    seconds: float
    figures: Mapping[str, Mapping[Figure, Series]]
    peaks: Mapping[str, Peaks]
    loads: Mapping[str, Load]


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
        for figure, series in figures.items():
            found, allowed = levels(series, record.seconds), allowance(figure, record.seconds)
            if found is None:
                verdict.gaps.append(f"{process}: too few samples of {figure.title}")
            elif grows(found, allowed):
                steps = ", ".join(map(figure.show, found))
                verdict.failures.append(
                    f"{process}: growth of {figure.title}: {steps}; noise is {figure.show(allowed)}"
                )
    for member, peaks in record.peaks.items():
        if peaks.memory > peaks.limit:
            used, limit = MEMORY.show(peaks.memory), MEMORY.show(peaks.limit)
            verdict.failures.append(f"{member}: {used} of memory are more than the sizing table's {limit}")
    for name, load in record.loads.items():
        if (reached := load.reached(record.seconds)) < LEAST_SHARE * load.rate:
            verdict.gaps.append(f"the load `{name}` reached {reached:.2g} of {load.rate:.2g} a second")
    return verdict
