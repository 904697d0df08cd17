"""Runs a cluster and the programs around it under changing load, and fails if anything still grows in the second half.

`make soak` calls this. The exit status is 0 if it passed, 1 if it failed, and 2 if the run proves nothing."""

from __future__ import annotations

import argparse
import json
import os
import re
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from etcdpy.base import compiled
from tests.soak.deployment import Deployment, deployed
from tests.soak.drawing import draw
from tests.soak.run import Run
from tests.soak.traffic import CONNECTIONS, WATCHES
from tests.soak.verdict import FIGURES, IDLE_AGENT_MEMORY, MEMORY, Record, judge, trend
from tests.support.named_hosts import why_impossible

OUTPUT: Final = Path("build/soak")
STATUSES: Final = {"passed": 0, "failed": 1, "void": 2}
NICENESS: Final = -5
"""All processes of a run inherit it, so that other work on the machine doesn't starve the loads."""
LEAST_MINUTES: Final = 3
"""The archive, the snapshots and the history of v2's events need more than a minute to fill."""


def main() -> int:
    options = _options()
    if reason := why_impossible():
        print(f"soak: cannot run here: {reason}", file=sys.stderr)
        return STATUSES["void"]
    with suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, 0, NICENESS)
    OUTPUT.mkdir(parents=True, exist_ok=True)
    folder = Path(tempfile.mkdtemp(prefix=time.strftime("%Y%m%d-%H%M%S-"), dir=OUTPUT))
    folder.chmod(0o755)
    with deployed(options.checkout, plain=options.plain) as deployment:
        try:
            deployment.start()
            build = _build(deployment)
            print(f"{build}, for {options.minutes:g} minutes. The results go to {folder}/", flush=True)
            run = Run(deployment, options.minutes * 60)
            run.execute(_tell_progress)
        finally:
            for process in deployment.processes:
                if process.log.exists():
                    shutil.copy(process.log, folder)
        verdict = judge(run.record)
        if run.elapsed < run.record.seconds:
            verdict.gaps[:] = ["the run has ended early"]
        verdict.failures.extend(run.failures)
        title = f"{build}, {options.minutes:g} minutes, restarts: {run.restarts}. Verdict: {verdict.word}"
        lines = [
            *_loads(run.record, deployment),
            "",
            *_figures(run.record),
            "",
            *verdict.failures,
            *verdict.gaps,
            title,
        ]
        (folder / "report.txt").write_text("\n".join([*lines, ""]))
        (folder / "samples.json").write_text(json.dumps(_samples(run.record)))
        draw(run.record, title, folder / "figures.png")
        print(*lines, f"The figures are drawn in {folder}/figures.png", sep="\n", flush=True)
    return STATUSES[verdict.word]


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=30)
    parser.add_argument("--plain", action="store_true", help="run plain Python, even if there are compiled modules")
    parser.add_argument("--checkout", type=Path, default=compiled.CHECKOUT, help="run this checkout's etcdpy")
    options = parser.parse_args()
    if not LEAST_MINUTES <= options.minutes < float("inf"):
        parser.error(f"--minutes {options.minutes:g}: expected at least {LEAST_MINUTES}")
    if not all((options.checkout / package).is_dir() for package in compiled.PACKAGES):
        parser.error(f"--checkout {options.checkout}: expected a checkout of etcdpy")
    return options


def _build(deployment: Deployment) -> str:
    """What the members say of themselves."""
    found = re.search(r"member started.* compiled=(\w+) version=(\S+)", deployment.cluster.members[0].log_text)
    return f"etcdpy {found[2]}, {'compiled' if found[1].lower() == 'true' else 'plain Python'}"


def _tell_progress(run: Run) -> None:
    memory = {name: figures[MEMORY][-1][1] for name, figures in run.record.figures.items() if figures[MEMORY]}
    print(f"{run.elapsed / 60:4.1f} min:", ", ".join(f"{n} {MEMORY.show(v)}" for n, v in memory.items()), flush=True)


def _loads(record: Record, deployment: Deployment) -> Iterator[str]:
    rates = {name: load.reached(record.seconds) for name, load in record.loads.items()}
    yield f"{'a second, in the second half':<40}{'planned':>8}{'reached':>8}  failed rounds of the whole run"
    for name, (rate, _, failures) in deployment.loads().items():
        reasons = ", ".join(f"{count} {reason}" for reason, count in failures.items())
        yield f"{name:<40}{rate:8.1f}{rates[name]:8.1f}  {reasons}".rstrip()
    connections, watches = (sum(v for n, v in rates.items() if n.startswith(kind)) for kind in (CONNECTIONS, WATCHES))
    yield f"The members got {connections:.1f} such connections a second, and {watches:.1f} of them had a watch."


def _figures(record: Record) -> Iterator[str]:
    yield "The levels in the three parts of the second half:"
    for process in record.figures:
        found = ((figure, one.levels) for figure in FIGURES if (one := trend(record, process, figure)))
        parts = (f"{one.title} {', '.join(map(one.show, steps))}" for one, steps in found if any(steps))
        yield f"{process}: {'; '.join(parts)}"
    for member, peaks in record.peaks.items():
        sizes = map(MEMORY.show, (peaks.memory, peaks.limit, peaks.db_size))
        yield "{}: at most {} of the sizing table's {}, for a dbSize of {}".format(member, *sizes)
    if record.idle_agent_memory:
        yield f"the idle agent: at most {MEMORY.show(record.idle_agent_memory)} of {MEMORY.show(IDLE_AGENT_MEMORY)}"


def _samples(record: Record) -> dict:
    return {name: {one.title: series for one, series in figures.items()} for name, figures in record.figures.items()}


if __name__ == "__main__":
    sys.exit(main())
