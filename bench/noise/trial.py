"""Runs one draw of noise against a cluster, and reports what the quiet clients saw."""

from __future__ import annotations

import contextlib
import itertools
import json
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from ..errors import BenchError
from .client import Order
from .draws import Draw
from .gauges import Gauges
from .others import TTL_SECONDS, Other
from .stage import Stage, staged
from .wires import Tally

_CHECKOUT: Final = Path(__file__).resolve().parents[2]
_AFTER_SECONDS: Final = 1.0
"""The quiet clients go on, because abandoned calls may have left work behind."""
_EVENTS_SECONDS: Final = 10.0
_DANGEROUS_GROWTH_BYTES: Final = 2 << 30
"""The noise ends early, to protect the machine."""
_POLL_SECONDS: Final = 0.05
SECONDS: Final = float(TTL_SECONDS)
"""The shortest noise that can cost a lease."""
_SHARED_SECONDS: Final = TTL_SECONDS + 2.0
"""The lease on a shared connection is granted after the noise has begun."""


class Target(NamedTuple):
    """A member on loopback."""

    name: str
    port: int
    pid: int


class Latency(NamedTuple):
    what: str
    ms: float
    machine_ms: float
    """The part that the machine has caused."""


class Seen(NamedTuple):
    draw: Draw
    noise: Tally
    elections: int
    losses: list[str]
    failures: list[str]
    wrong_events: int
    """Missing, repeated, or out of order."""
    growth_bytes: int
    latencies: list[Latency]
    longest_stall_ms: float
    """Of the machine."""


def trial(
    draw: Draw,
    members: Sequence[Target],
    directory: Path,
    seconds: float = SECONDS,
    when_gone: Callable[[], object] = bool,
) -> Seen:
    """The first member is the leader, and the directory is on the members' disk. Raises BenchError or OSError if the
    cluster fails before the noise. If it fails afterwards, that is among the failures.

    For a draw with TLS, the ports must serve both HTTP and HTTPS, and the directory has `ca.pem`. `when_gone` is called
    when all clients have gone, while their keys, leases and locks are still there."""
    seen = None
    try:
        with staged(draw, members[0].port, when_gone) as stage:
            seen = _observe(draw, members, directory, seconds, stage)
    except (BenchError, OSError) as error:
        if seen is None:
            raise
        seen.failures.append(f"after the noise: {error}")
    return seen


def _observe(draw: Draw, members: Sequence[Target], directory: Path, seconds: float, stage: Stage) -> Seen:
    roles = ["the leader", *(f"follower {member.name}" for member in members[1:])]
    others = [Other(role, member.port, stage.quiet_token) for role, member in zip(roles, members, strict=True)]
    port = members[0 if draw.member == "leader" else 1].port
    if draw.transport == "shared":
        seconds = max(seconds, _SHARED_SECONDS)
    ca = str(directory / "ca.pem") if draw.tls == "on" else ""
    order = Order(draw, port, seconds, stage.revision, stage.noisy_authorization, stage.quiet_token, ca)
    gauges = Gauges([member.pid for member in members])
    with contextlib.ExitStack() as stack:
        for other in others:
            stack.callback(other.close)
            other.watch()
        stack.enter_context(gauges.running(directory))
        for other in others:
            other.start()
        begun, tally = _make_noise(order, gauges, others[0])
        time.sleep(_AFTER_SECONDS)
        written = _finish(others)
    return Seen(
        draw,
        tally,
        len(set().union(*(other.terms for other in others))) - 1,
        [loss for other in others for loss in other.losses],
        [failure for other in others for failure in other.failures],
        sum(wrong_events(written, other.events) for other in others),
        gauges.growth_bytes,
        [
            Latency(wait.what, (wait.ended - wait.begun) * 1e3, gauges.delays.between(wait.begun, wait.ended) * 1e3)
            for other in others
            for wait in other.waits
            if wait.ended > begun
        ],
        gauges.delays.longest_stall() * 1e3,
    )


def _make_noise(order: Order, gauges: Gauges, other: Other) -> tuple[float, Tally]:
    """Returns when it began, and what it did."""
    command = [sys.executable, "-m", "bench.noise.client"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=_CHECKOUT) as process:
        assert process.stdin
        assert process.stdout
        with process.stdin:
            json.dump(order, process.stdin)
        process.stdout.readline()
        begun = time.monotonic()
        if is_shared := order.draw.transport == "shared":
            other.grant_shared_lease()
        while time.monotonic() < begun + order.seconds and gauges.growth_bytes < _DANGEROUS_GROWTH_BYTES:
            time.sleep(_POLL_SECONDS)
        if is_shared:
            other.look_at_shared_lease()
        if gauges.growth_bytes >= _DANGEROUS_GROWTH_BYTES:
            process.terminate()
        tally = process.stdout.read()
    if not tally:
        raise BenchError(f"the noisy client ended with {process.returncode}")
    return begun, Tally(**json.loads(tally))


def _finish(others: Sequence[Other]) -> set[int]:
    """Returns the revisions of all acknowledged writes."""
    for other in others:
        other.stop()
    for other in others:
        other.join()
        other.look_at_lock()
    written = {revision for other in others for revision in other.written}
    deadline = time.monotonic() + _EVENTS_SECONDS
    while time.monotonic() < deadline and not all(written.issubset(other.events) for other in others):
        time.sleep(_POLL_SECONDS)
    return written


def wrong_events(written: set[int], events: Sequence[int]) -> int:
    """A write that has failed may have an event, too."""
    return len(written.difference(events)) + sum(a >= b for a, b in itertools.pairwise(events))
