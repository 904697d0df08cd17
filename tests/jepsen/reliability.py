"""Prints a summary of all runs in `build/jepsen`:

    python -m tests.jepsen.reliability

Delete the directory before a new series, and run this on the same checkout and machine.
Runs with a known bug don't count."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final, NamedTuple

from bench import machine
from etcdpy import __version__
from tests.jepsen.verdict import WORST_FIRST

CHECKOUT: Final = Path(__file__).parents[2]
RUNS: Final = CHECKOUT / "build" / "jepsen"


class Run(NamedTuple):
    command: str
    faults: int
    operations: int
    verdict: str


def main() -> None:
    runs = [read_run(verdicts.parent) for verdicts in RUNS.glob("*/verdicts.json")]
    runs = [run for run in runs if "BUG=" not in run.command]
    faults, operations = sum(run.faults for run in runs), sum(run.operations for run in runs)
    host = machine.describe(RUNS)
    print(f"Runs of the last series: {_verdicts(runs)}, with {faults:,} faults and {operations:,} operations.")
    print(f"They tested version {__version__} on {host.cores} cores of {host.cpu}.")


def read_run(directory: Path) -> Run:
    verdicts = json.loads((directory / "verdicts.json").read_text())
    faults = operations = 0
    with (directory / "history.jsonl").open() as lines:
        start: dict[str, Any] = json.loads(next(lines))["value"]
        for line in lines:
            operations += '"type":"invoke"' in line
            faults += '"process":"nemesis"' in line and json.loads(line)["f"].startswith("start-")
    return Run(start["command"], faults, operations, verdicts["verdict"])


def _verdicts(runs: Iterable[Run]) -> str:
    """Such as `12 passed, 1 void`."""
    numbers = Counter(run.verdict for run in runs)
    return ", ".join(f"{numbers[verdict]} {verdict}" for verdict in reversed(WORST_FIRST) if numbers[verdict]) or "none"


if __name__ == "__main__":
    main()
