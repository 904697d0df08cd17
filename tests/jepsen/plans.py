"""Which runs a command stands for."""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Final, NamedTuple

from bench.noise.draws import TOKENS
from tests.jepsen.faults import FAULTS
from tests.jepsen.faults.noisy_client import NoisyClient
from tests.jepsen.run import Plan
from tests.jepsen.workloads import WORKLOADS, watch
from tests.jepsen.workloads.watch import WATCHERS

ALL_RUNS: Final = 30
MIXED_EVERY: Final = 5
"""Each fifth run of many has all workloads and faults at once, without `conflicts`. The others have one of each."""
QUICK_WORKLOADS: Final = ("register", "watch", "lock", "ttl")
QUICK_SECONDS: Final = 80.0
QUICK_LEAST: Final = {"register": 1000}
MANY_WATCHERS: Final = 1000
MANY_WATCHERS_FAULTS: Final = ("kill", "pause", "partition")
MANY_WATCHERS_SECONDS: Final = 330.0
"""Long enough for more than 50 faults."""
NOISY_WORKLOADS: Final = ("set", "queue", "counter", "lock")
"""They run beside the noise. They need no other fault, and don't depend on the v3 API or on v2's history of events."""
NOISY_RUNS: Final = 3


class Choice(NamedTuple):
    """An empty list of workloads or faults means all. `watchers` is their number in the workload `watch`."""

    seed: int
    workloads: Sequence[str]
    faults: Sequence[str]
    runs: int | None
    seconds: float
    watchers: int = WATCHERS


def left_out() -> dict[str, str]:
    """The faults that this machine can't have, each with the reason."""
    return {name: reason for name, fault in FAULTS.items() if (reason := fault.why_impossible())}


def conflicts(faults: Sequence[str]) -> list[str]:
    """Those of the faults that need hosts, if another one needs proxies or disks."""
    needs_loopback = any(FAULTS[name].needs_toxiproxy or FAULTS[name].needs_disks for name in faults)
    return [name for name in faults if FAULTS[name].needs_hosts and needs_loopback]


def quick(seed: int) -> Plan:
    """The faults that need no root."""
    impossible = left_out()
    faults = [
        name for name, fault in FAULTS.items() if not (name in impossible or fault.needs_disks or fault.needs_hosts)
    ]
    plan = _plan(seed, QUICK_WORKLOADS, faults, QUICK_SECONDS)
    return plan._replace(members=3, least=QUICK_LEAST, command=f"make jepsen-quick SEED={seed}")


def many_watchers(seed: int) -> Plan:
    [plan] = plans(Choice(seed, ["watch"], MANY_WATCHERS_FAULTS, 1, MANY_WATCHERS_SECONDS, MANY_WATCHERS))
    return plan


def noisy(choice: Choice) -> list[Plan]:
    """The runs of the fault `noisy-client`, which has no other fault beside it."""
    users = {name: WORKLOADS[name] for name in choice.workloads or NOISY_WORKLOADS}
    rest = f"WORKLOAD={','.join(users)} FAULT={NoisyClient.name} SECONDS={choice.seconds:g}"
    return [
        Plan(seed, choice.seconds, 3, users, [NoisyClient(TOKENS[seed % 2])], f"make jepsen SEED={seed} {rest}")
        for seed in range(choice.seed, choice.seed + (choice.runs or 1))
    ]


def plans(choice: Choice) -> list[Plan]:
    """Without a number of runs, everything that is not chosen runs at the same time. If nothing is chosen, there are
    30 runs."""
    impossible = left_out()
    faults = [name for name in choice.faults or FAULTS if name not in impossible]
    workloads = choice.workloads or list(WORKLOADS)
    runs = choice.runs or (1 if choice.workloads or choice.faults else ALL_RUNS)
    return [
        _plan(choice.seed + number, *_mixture(number, runs, workloads, faults), choice.seconds, choice.watchers)
        for number in range(runs)
    ]


def _mixture(
    number: int, runs: int, workloads: Sequence[str], faults: Sequence[str]
) -> tuple[Sequence[str], Sequence[str]]:
    """The workloads and faults of one of several runs."""
    if runs == 1 or number % MIXED_EVERY == MIXED_EVERY - 1:
        return workloads, [name for name in faults if name not in conflicts(faults)]
    single = number - number // MIXED_EVERY
    return [workloads[single % len(workloads)]], [faults[single % len(faults)]] if faults else []


def _plan(seed: int, workloads: Sequence[str], faults: Sequence[str], seconds: float, watchers: int = WATCHERS) -> Plan:
    variables: dict[str, object] = {
        "SEED": seed,
        "WORKLOAD": ",".join(workloads),
        "FAULT": ",".join(faults),
        "SECONDS": f"{seconds:g}",
    }
    if "member" in workloads and "member" not in faults:
        faults = [*faults, "member"]
    users = {name: WORKLOADS[name] for name in workloads}
    if watchers != WATCHERS and "watch" in workloads:
        variables["WATCHERS"] = watchers
        users["watch"] = lambda: watch.users(watchers)
    command = f"make jepsen {' '.join(f'{name}={value}' for name, value in variables.items())}"
    members = random.Random(seed).choice((3, 5))
    return Plan(seed, seconds, members, users, [FAULTS[name]() for name in faults], command)
