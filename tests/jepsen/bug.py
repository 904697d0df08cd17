"""Starts a member with a known bug, to show that the harness finds it.

    python -m tests.jepsen.bug BUG MODULE ARGUMENT...

BUG is one of the simulator's (`tests/sim/MUTANTS.md`), or of `leaks.py`. MODULE is the program, such as `etcdpy`.
It runs from its plain sources, because a bug can't be planted into compiled modules.
"""

from __future__ import annotations

import runpy
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from tests.jepsen.leaks import LEAKS
from tests.sim.mutants import MUTANTS, planted
from tests.support.cluster import Member

BUGS: Final = {mutant.name: mutant for mutant in (*MUTANTS, *LEAKS)}
CHECKOUT: Final = Path(__file__).parents[2]


def plant(bug: str, members: Iterable[Member]) -> None:
    """Changes their commands."""
    for member in members:
        module = member.command.index("-m") + 1
        member.command[module:module] = ["tests.jepsen.bug", bug]
        member.environment["PYTHONPATH"] = str(CHECKOUT)


def main(bug: str, module: str, *arguments: str) -> None:
    sys.argv[1:] = arguments
    with planted(BUGS[bug]):
        runpy.run_module(module, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
