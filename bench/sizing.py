"""`python -m bench.sizing`: the time and the memory of each step in the life of one large member."""

from __future__ import annotations

import contextlib
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import click

from . import usage
from .address import HOST
from .errors import BenchError
from .files import DATA
from .objects import (
    OBJECT_BYTES,
    flags_for,
    object_load,
    revision_read,
    snapshots_made,
    status,
    wait_until,
    wait_until_serving,
)
from .plain import checkout_as
from .report import quantity
from .servers import Member, Plan, Product, kill, plan, start
from .snapshots import save

_RATE = 1_000


@click.command()
@click.option("--gib", type=click.FloatRange(0.01), default=1.0, show_default=True, help="The size of all values.")
@click.option("--seconds", type=click.IntRange(1), default=30, show_default=True, help="The time of the step `write`.")
@click.option("--alone", is_flag=True, help="Add no new member, which needs as much memory again.")
@click.option(
    "--server",
    type=click.Path(exists=True, path_type=Path),
    default=Path(sys.executable).with_name("etcdpy"),
    help="The program, etcdpy or etcd, or a checkout of etcdpy.",
)
def main(gib: float, seconds: int, alone: bool, server: Path) -> None:
    """Fill one member with objects of 6 KB. Under 1,000 updates a second, back it up, restart it, let it make a
    snapshot, and add a member. The disk needs about five times the size."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # runs every `finally`, so no server is left running
    DATA.mkdir(exist_ok=True)
    as_program = contextlib.nullcontext(Product("server", str(server)))
    with (
        checkout_as("server", server) if server.is_dir() else as_program as product,
        tempfile.TemporaryDirectory(prefix="bench-", dir=DATA) as directory,
    ):
        life = _Life(plan(product, Path(directory), members=2), int(gib * 2**30 / OBJECT_BYTES))
        try:
            life.run(seconds, alone)
        except (BenchError, OSError) as error:
            raise click.ClickException(str(error)) from error
        finally:
            kill(life.members)


class _Life:
    def __init__(self, planned: Plan, objects: int) -> None:
        self._planned, self._objects = planned, objects
        self._peers = [f"m{number}=http://{HOST}:{port}" for number, port in enumerate(planned.peer_ports)]
        self.members: list[Member] = []

    def run(self, seconds: int, alone: bool) -> None:
        click.echo(f"{self._objects:,} objects of {OBJECT_BYTES:,} bytes, version {self._planned.product.version()}\n")
        click.echo("| step | time | peak memory of a member | dbSize |\n|---|---:|---:|---:|")
        self._start_again()
        wait_until(self.members[0].is_healthy, "healthy member", self.members, 0.05)
        with usage.peak_memory(self.members) as memory, contextlib.ExitStack() as stack:
            with self._step("fill", memory):
                load = stack.enter_context(object_load(self.members, self._objects))
            with self._step("write", memory):
                load.pace(_RATE)
                time.sleep(seconds)
                period = load.pace(_RATE)
            with self._step("back up", memory):
                save(self.members[0], self._planned.directory / "backup.db")
            (self._planned.directory / "backup.db").unlink()
            kill(self.members)
            with self._step("restart after a kill, until a linearizable read", memory):
                wait_until_serving(self._start_again())
            self._snapshot(memory)
            if not alone:
                self._new_member(memory)
        rate, p99 = quantity(period.writes / period.seconds, "/s"), quantity(period.p99_ms, "ms")
        click.echo(f"\nThe step `write` had {rate}, a p99 of {p99}, and {period.failures} failed calls.")

    def _snapshot(self, memory: usage.PeakMemory) -> None:
        """No call asks for a snapshot. With this flag, one is due as soon as the member serves."""
        member = self._start_again("--snapshot-count=100")
        before = snapshots_made(member)
        wait_until_serving(member)
        memory.take_mib()
        with self._step("snapshot", memory):
            wait_until(lambda: snapshots_made(member) > before, "snapshot", self.members, 0.1)
        kill(self.members)
        with self._step("restart just after the snapshot", memory):
            wait_until_serving(self._start_again())

    def _new_member(self, memory: usage.PeakMemory) -> None:
        first = self.members[0]
        request = {"peerURLs": [self._peers[1].partition("=")[2]], "isLearner": True}
        if "member" not in (answer := first.address.post_json("/v3/cluster/member/add", request)):
            raise BenchError(f"the new member is refused: {answer}")

        def has_caught_up() -> bool:
            return revision_read(new, serializable=True) > revision_read(first) - _RATE > 0

        with self._step("a new member catches up, to within a second", memory):
            new = start(self._planned, 1, (*flags_for(self._objects), "--initial-cluster-state=existing"))
            self.members.append(new)
            wait_until(has_caught_up, "new member", self.members, 0.1)

    def _start_again(self, *flags: str) -> Member:
        kill(self.members)
        flags = (*flags_for(self._objects), f"--initial-cluster={self._peers[0]}", *flags)
        self.members[:] = [start(self._planned, 0, flags)]
        return self.members[0]

    @contextlib.contextmanager
    def _step(self, name: str, memory: usage.PeakMemory) -> Iterator[None]:
        begun = time.monotonic()
        yield
        seconds, peak, size = time.monotonic() - begun, memory.take_mib(), status(self.members[0], "dbSize") / usage.MIB
        click.echo(f"| {name} | {quantity(seconds, 's')} | {quantity(peak, 'MiB')} | {quantity(size, 'MiB')} |")


if __name__ == "__main__":
    main()
