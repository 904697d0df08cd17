"""`python -m bench.calls`: compares the counts with those in bench/results/calls.json."""

from __future__ import annotations

import json
import signal
import sys

import click

from bench.calls.counting import KINDS, WITHOUT_BATCHES, Count, counts
from bench.calls.member import EVENTS
from bench.errors import BenchError
from bench.files import RESULTS

RECORDED = RESULTS / "calls.json"
TOLERANCE = 0.03
TOLERANCE_WITHOUT_BATCHES = 0.15

_ATTEMPTS = 3
_RAREST_SHOWN = 0.05


@click.command()
@click.argument("kinds", nargs=-1, type=click.Choice(KINDS))
@click.option("--functions", is_flag=True, help="Also list the calls of each function.")
@click.option("--record", is_flag=True, help="Make these counts the recorded ones.")
def main(kinds: tuple[str, ...], *, functions: bool, record: bool) -> None:
    """Count a member's Python calls for one request of each kind. Fail if a kind needs more than is recorded."""
    recorded = json.loads(RECORDED.read_text())
    click.echo(_row("request", "recorded", "own calls", "with its share of batches and ticks", *EVENTS))
    click.echo("|---|" + "---:|" * (3 + len(EVENTS)))
    for _ in range(_ATTEMPTS):  # unusually small batches add calls
        found = _count_and_print(kinds or KINDS, recorded, functions)
        if record:
            RECORDED.write_text(json.dumps(recorded | found, indent=2) + "\n")
        if record or not (kinds := losses(found, recorded)):
            return
    raise click.ClickException(f"more calls than recorded: {' '.join(kinds)}. See --functions, or accept with --record")


def losses(found: dict[str, int], recorded: dict[str, int]) -> tuple[str, ...]:
    return tuple(
        kind
        for kind, calls in found.items()
        if calls > recorded.get(kind, 0) * (1 + (TOLERANCE_WITHOUT_BATCHES if kind in WITHOUT_BATCHES else TOLERANCE))
    )


def _count_and_print(kinds: tuple[str, ...], recorded: dict[str, int], with_functions: bool) -> dict[str, int]:
    found = {}
    try:
        for kind, count in counts(kinds):
            found[kind] = count.own
            events = [f"{count.events[name]:.1f}" for name in EVENTS]
            click.echo(_row(kind, recorded.get(kind, "-"), count.own, round(count.total), *events))
            if with_functions:
                _print_functions(count)
    except BenchError as error:
        raise click.ClickException(str(error)) from error
    return found


def _row(*cells: object) -> str:
    return f"| {' | '.join(map(str, cells))} |"


def _print_functions(count: Count) -> None:
    for function, calls in sorted(count.functions.items()):
        if calls >= _RAREST_SHOWN:
            click.echo(f"{calls:10.2f} {function}")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # runs every `finally`, so no server is left running
    main()
