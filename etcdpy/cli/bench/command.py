"""The flags, signals and exit code of `etcdpyctl bench`."""

from __future__ import annotations

import asyncio
import json
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

import click

from etcdpy.base.golang.duration import parse_duration
from etcdpy.cli import reports
from etcdpy.cli.bench.load import Benchmark
from etcdpy.cli.bench.result import Result, Workload
from etcdpy.cli.clients import client_of
from etcdpy.cli.connecting import connects
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.client import EtcdError, NotADirectory, NoV2Api, PermissionDenied
from etcdpy.client.http import Request

DEFAULT_TARGET: Final = 1000.0
TARGET_SHARE_OF_RATE: Final = 0.95
"""A paced run can't exceed its rate, and its last responses may arrive after its duration."""
MAX_BYTES_IN_FLIGHT: Final = 64 << 20


def _bounded(kind: str, parse: Callable[[str], float], lowest: str, highest: str) -> Callable[[str], float]:
    """Unlike click's ranges, this type rejects NaN and accepts durations."""

    def convert(text: str) -> float:
        with suppress(ValueError):
            if parse(lowest) <= parse(text) <= parse(highest):
                return parse(text)
        raise ValueError(f"{text!r} is not {kind} between {lowest} and {highest}")

    return convert


@click.command(context_settings={"show_default": True})
@click.option("--api", type=click.Choice(["v2", "v3"]), default="v2", help="The API to write to.")
@click.option("--clients", type=click.IntRange(1, 2048), default=64, metavar="N", help="Concurrent writers.")
@click.option(
    "--duration",
    type=_bounded("a duration with a unit", parse_duration, "1ms", "720h"),
    default="10s",
    metavar="DURATION",
    help="Time to write.",
)
@click.option("--value-size", type=click.IntRange(0), default=256, metavar="BYTES", help="Size of each value.")
@click.option(
    "--rate",
    type=_bounded("a number", float, "0.001", "1e12"),
    metavar="N",
    help="Send N writes per second in total, and measure latency from each write's scheduled time.",
)
@click.option(
    "--target",
    type=_bounded("a number", float, "0", "1e12"),
    metavar="N",
    help="Required writes per second.  [default: 1000, or 95% of --rate]",
)
@click.option(
    "--prefix", default="/", metavar="P", help="Write below P/etcdpy-bench-RANDOM/. P may contain other keys."
)
@reports.write_out
@connects
def bench(cluster: Target, target: float | None, write_out: str | None, **flags: Any) -> None:
    """Measure the write throughput and latency of a running etcdpy or etcd cluster.

    Each client overwrites one key below a new, random prefix. The keys are then read back and verified. They are
    deleted at the end, also after Ctrl-C, and expire after SIGKILL. The run stops before the store reaches 80% of its
    quota. The exit code is 1 after errors, a missed target or an early stop.

    The load slows other clients down and affects watch history. v2 keeps only the last 1,000 events by default, so a
    watcher that resumes from an earlier index may get error 401 and have to reload its keys. In v3, each write adds a
    revision that counts against the quota until the next compaction, and auto-compaction by revision count discards
    older history sooner. This command never compacts.
    """
    if target is None:
        target = flags["rate"] * TARGET_SHARE_OF_RATE if flags["rate"] else DEFAULT_TARGET
    workload = Workload(target=target, **flags)
    if workload.clients * workload.value_size > MAX_BYTES_IN_FLIGHT:
        raise click.UsageError(
            f"--clients {workload.clients} times --value-size {workload.value_size} exceeds"
            f" {MAX_BYTES_IN_FLIGHT >> 20} MiB: lower one of them"
        )
    try:
        with asyncio.Runner(loop_factory=_new_event_loop) as runner:
            result = runner.run(_run(cluster, workload))
    except EtcdError as error:
        if advice := _advice(error, cluster, workload):
            raise click.ClickException(f"{error}. {advice}") from None
        raise
    click.echo(json.dumps(result.as_json()) if write_out == "json" else "\n".join(result.lines()))
    sys.exit(0 if result.passed else 1)


def _advice(error: EtcdError, cluster: Target, workload: Workload) -> str | None:
    """Names the flag to change after an error that prevented the run."""
    if isinstance(error, NoV2Api):
        return "Or use --api v3."
    if isinstance(error, PermissionDenied):
        return _access_advice(error, cluster, workload)
    if isinstance(error, NotADirectory):
        return f"In v2, --prefix {workload.prefix!r} must not be a leaf or below a leaf."
    if "too large" in str(error) or "larger than max" in str(error):
        return f"--value-size {workload.value_size} exceeds the cluster's request size limit."
    return None


def _access_advice(error: PermissionDenied, cluster: Target, workload: Workload) -> str:
    permission = f"read and write below --prefix, which is {workload.prefix!r}."
    if cluster.user is None:
        return f"Log in with --user, as a user who may {permission}"
    is_accepted = "authentication failed" not in error.message if workload.api == "v3" else _accepts_v2_login(cluster)
    if is_accepted is None:
        return f"Check the password of {cluster.user!r}, and that this user may {permission}"
    if is_accepted:
        return f"Log in as a user who may {permission}"
    return f"The {workload.api} API rejected the login of {cluster.user!r}: check --user and the password."


def _accepts_v2_login(cluster: Target) -> bool | None:
    """v2 has one error for a wrong password and a missing permission, but the web UI's overview needs only a valid
    login. Returns None if the server doesn't tell, as with etcd."""
    with suppress(EtcdError), client_of(cluster) as etcd:
        answer = etcd.run(etcd.session.ask(Request("GET", "/ui/members?login=v2")))
        return {200: True, 401: False}.get(answer.status)
    return None


def _new_event_loop() -> asyncio.AbstractEventLoop:
    """Prefers uvloop, which the `server` extra installs, because it leaves more CPU time to a local cluster."""
    try:
        import uvloop
    except ImportError:
        return asyncio.new_event_loop()
    return uvloop.new_event_loop()


async def _run(cluster: Target, workload: Workload) -> Result:
    benchmark = Benchmark(cluster, workload)
    with _stopping_on_signals(benchmark):
        return await benchmark.run()


@contextmanager
def _stopping_on_signals(benchmark: Benchmark) -> Iterator[None]:
    """A signal stops only the load, so a second Ctrl-C can't interrupt the cleanup."""
    loop = asyncio.get_running_loop()

    def stop(number: int, _: object) -> None:
        loop.call_soon_threadsafe(benchmark.abort, f"interrupted by {signal.Signals(number).name}")

    numbers = [signal.SIGINT, signal.SIGTERM]
    if hasattr(signal, "SIGHUP") and signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # `nohup` ignores it
        numbers.append(signal.SIGHUP)
    previous = {number: signal.signal(number, stop) for number in numbers}
    try:
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
