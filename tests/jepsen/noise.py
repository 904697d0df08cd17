"""Tries draws of the fault `noisy-client`, each on a new cluster of three, and prints one line for each.

Without words, it tries each RPC in each manner. Words such as `rpc=put` or `connections=300` fix a part of the draws,
and the seed chooses the rest. The words of a line repeat it. The exit status is 0 if all passed."""

from __future__ import annotations

import argparse
import random
import shlex
import sys
from collections.abc import Mapping, Sequence
from typing import Any

from bench.errors import BenchError
from bench.noise import draws
from bench.noise.draws import Draw
from bench.noise.trial import SECONDS, Seen
from tests.jepsen.at_rest import AtRest
from tests.jepsen.checks.noise import promise_kept, slowest
from tests.jepsen.faults.noisy_client import equip, try_on
from tests.jepsen.verdict import PASSED, Verdict, violated, worst
from tests.support.cluster import Cluster


def sweep(fixed: Mapping[str, Any], seed: int, *, is_short: bool) -> list[Draw]:
    source = random.Random(seed)
    manners = [{}] if is_short or "manner" in fixed else [{"manner": manner} for manner in draws.MANNERS]
    return [draws.draw(source, {**fixed, "rpc": rpc, **manner}) for rpc in draws.fitting(fixed) for manner in manners]


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="tests.jepsen.noise", description=__doc__)
    parser.add_argument("words", nargs="*", metavar="NAME=VALUE", help=", ".join(Draw._fields))
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--short", action="store_true", help="each RPC in only one manner")
    parser.add_argument("--list", action="store_true", help="only print the draws")
    parser.add_argument("--seconds", type=float, default=SECONDS, help="of each noise")
    parser.add_argument("--program", type=shlex.split, help="another server with etcd's flags")
    options = parser.parse_intermixed_args(arguments)
    try:
        chosen = sweep(draws.parse(options.words), options.seed, is_short=options.short)
    except ValueError as error:
        parser.error(str(error))
    if options.list:
        print(*chosen, sep="\n")
        return 0
    verdicts = [_try(draw, options.seconds, options.program) for draw in chosen]
    print(f"{worst(verdicts)}: {sum(one.conclusion == 'passed' for one in verdicts)} of {len(verdicts)} draws passed")
    return 0 if worst(verdicts) == "passed" else 1


def on_new_cluster(draw: Draw, seconds: float, program: Sequence[str] | None = None) -> tuple[Seen, Verdict]:
    """Also returns the verdict of "at rest". Another program lacks the metrics for it, and passes."""
    with Cluster(3, program=program, flags=["--enable-v2=true"], start=False) as cluster:
        equip(cluster, draw.tokens, has_tls=draw.tls == "on")
        cluster.start()
        if program:
            return try_on(cluster, draw, seconds), PASSED
        at_rest, verdicts = AtRest(cluster.members), [Verdict("void", "the clients could not finish")]
        return try_on(cluster, draw, seconds, lambda: verdicts.append(at_rest.verdict())), verdicts[-1]


def _try(draw: Draw, seconds: float, program: Sequence[str] | None) -> Verdict:
    figures = ""
    try:
        seen, rest = on_new_cluster(draw, seconds, program)
        verdict, figures = promise_kept(seen), _figures(seen)
        if rest != PASSED:
            verdict = Verdict(worst([verdict, rest]), "; ".join(filter(None, [verdict.reason, rest.reason])))
    except (BenchError, OSError) as error:
        verdict = Verdict("void", f"before the noise: {error}")
    except AssertionError as logs:
        verdict = violated(f"a member logged a traceback:\n{str(logs)[str(logs).find('Traceback') :][:3000]}")
    print(verdict.line(f"{draw}{figures}"), flush=True)
    return verdict


def _figures(seen: Seen) -> str:
    one, noise = slowest(seen), seen.noise
    return (
        f" [{one.ms:.0f} ms, machine {one.machine_ms:.0f}; +{seen.growth_bytes >> 20} MiB; {noise.calls} calls, "
        f"{noise.served} served, {noise.refused} refused, {noise.disconnects} disconnects]"
    )


if __name__ == "__main__":
    sys.exit(main())
