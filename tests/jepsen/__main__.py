"""Breaks real clusters on purpose, and checks what their clients saw.

`make jepsen` and `make jepsen-quick` call this. The exit status is 0 if all checks passed."""

from __future__ import annotations

import argparse
import random
import sys
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from rich.console import Console

from tests.jepsen import delays, elections
from tests.jepsen.bug import BUGS
from tests.jepsen.client_bugs import CLIENT_BUGS
from tests.jepsen.faults import FAULTS
from tests.jepsen.faults.noisy_client import NoisyClient
from tests.jepsen.plans import (
    NOISY_RUNS,
    NOISY_WORKLOADS,
    Choice,
    conflicts,
    left_out,
    many_watchers,
    noisy,
    plans,
    quick,
)
from tests.jepsen.run import Plan, execute
from tests.jepsen.verdict import Verdict, worst
from tests.jepsen.workloads import WORKLOADS
from tests.jepsen.workloads.watch import WATCHERS

OUTPUT: Final = Path("build/jepsen")
INTERRUPTED: Final = 130
"""The exit status after Ctrl-C, as in a shell."""


def main(arguments: Sequence[str] | None = None) -> int:
    options = _options(arguments)
    seed = random.randrange(1_000_000) if options.seed is None else options.seed
    impossible = left_out()
    chosen: list[Plan] = []
    choice = Choice(seed, options.workload, options.fault, options.runs, options.seconds, options.watchers)
    if options.quick:
        chosen = [quick(seed)]
    elif NoisyClient.name in options.fault:
        chosen = noisy(choice)
    elif not options.fault or set(options.fault) - impossible.keys():
        chosen = plans(choice)
    is_full = not (options.quick or options.workload or options.fault or options.runs or options.bug)
    if is_full:
        chosen.append(many_watchers(seed + len(chosen)))
        chosen += noisy(choice._replace(seed=seed + len(chosen), runs=NOISY_RUNS))
    if options.bug:
        chosen = [plan._replace(bug=options.bug, command=f"{plan.command} BUG={options.bug}") for plan in chosen]
    checked = [(plan.command, check, verdict) for plan in chosen for check, verdict in _run(plan).items()]
    verdicts = [verdict for _, _, verdict in checked]
    if is_full:
        print("\nNew leaders, with the default election timeout", flush=True)
        verdicts += _shown(elections.measure(partitions="partition" not in impossible))
        print("\nDelays of clients", flush=True)
        verdicts += _shown(delays.measure(slow_links="slow" not in impossible))
    for command, check, verdict in checked:  # again, because the end of a long output is often all that is seen
        if verdict.conclusion != "passed":
            print(f"\n{command}\n{verdict.line(check)}")
    conclusion = worst(verdicts)
    results = [f"{len(chosen)} run{'s' * (len(chosen) > 1)}"] if chosen else []
    print(f"{conclusion}: {', '.join([*results, *(f'without {name} ({why})' for name, why in impossible.items())])}")
    return 0 if conclusion == "passed" else 1


def _shown(checks: Iterable[tuple[str, Verdict]]) -> Iterator[Verdict]:
    for check, verdict in checks:
        print(verdict.line(check), flush=True)
        yield verdict


def _run(plan: Plan) -> dict[str, Verdict]:
    """Runs it, and prints one line for each check."""
    directory = OUTPUT / f"{time.strftime('%Y%m%d-%H%M%S')}-{plan.seed}"
    print(f"\n{plan.command}\n{plan.members} members, results in {directory}", flush=True)
    console = Console()
    with ExitStack() as resources:
        show: Callable[[str], None] = lambda _: None  # noqa: E731
        if console.is_terminal:
            show = resources.enter_context(console.status("starting the cluster")).update
        verdicts = execute(plan, directory, show)
    for check, verdict in verdicts.items():
        print(verdict.line(check), flush=True)
    return verdicts


def _options(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests.jepsen", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="one run with several workloads and faults")
    parser.add_argument("--seed", type=int, help="of the first run, to repeat it")
    parser.add_argument("--workload", type=_names_of(WORKLOADS), default=[], help="one or several, as in a,b")
    parser.add_argument(
        "--fault", type=_names_of([*FAULTS, NoisyClient.name]), default=[], help="one or several, as in a,b"
    )
    parser.add_argument(
        "--bug", choices=[*BUGS, *CLIENT_BUGS], metavar="BUG", help="all members, or all our clients, have this bug"
    )
    parser.add_argument("--runs", type=int)
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--watchers", type=int, default=WATCHERS, help="in the workload watch")
    options = parser.parse_args(arguments)
    others = {*options.fault, *options.workload} - {NoisyClient.name, *NOISY_WORKLOADS}
    if NoisyClient.name in options.fault and (len(options.fault) > 1 or others):
        parser.error(f"{NoisyClient.name} runs without other faults, and only with {', '.join(NOISY_WORKLOADS)}")
    if NoisyClient.name not in options.fault and options.runs in (None, 1) and (found := conflicts(options.fault)):
        parser.error(f"{found[0]} can't be in one run with faults that need proxies or disks; RUNS=N takes turns")
    return options


def _names_of(known: Collection[str]) -> Callable[[str], list[str]]:
    def names(text: str) -> list[str]:
        for name in text.split(","):
            if name not in known:
                raise argparse.ArgumentTypeError(f"{name!r} is unknown, expected one of {', '.join(known)}")
        return text.split(",")

    return names


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
        sys.exit(INTERRUPTED)
