"""`etcdpyctl lock`: runs a command while it holds a lock."""

from __future__ import annotations

import os
import signal
import sys
from types import FrameType

import click

from etcdpy.cli.child import Child, CommandWithChild
from etcdpy.cli.connecting import client_of, connects
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.client import LeaseLost

LOOK_EVERY_SECONDS = 0.1


@click.command(cls=CommandWithChild)
@click.argument("name")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
@click.option(
    "--ttl", default=15, show_default=True, help="If this host fails, the lock is free after this number of seconds."
)
@click.option("--wait", type=float, help="Seconds to wait for the lock. By default, there is no limit.")
@connects
def lock(target: Target, name: str, command: tuple[str, ...], ttl: int, wait: float | None) -> None:
    """Run COMMAND while holding the lock NAME, on any number of hosts.

    NAME is a key, or a name below /locks. The variable ETCDPY_LOCK_TOKEN of COMMAND contains a number that increases
    with every holder. If the lock is lost, COMMAND is stopped. The exit code is that of COMMAND.
    """
    path = name if name.startswith("/") else f"/locks/{name}"
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:  # `nohup` ignores SIGHUP
            signal.signal(number, _leave)
    with client_of(target) as etcd:
        try:
            with etcd.lock(path, ttl=ttl, wait=wait) as held:
                child = Child(command, {**os.environ, "ETCDPY_LOCK_TOKEN": str(held.token)})
                while (code := child.wait(LOOK_EVERY_SECONDS)) is None:
                    if not held.held:
                        child.stop()
        except TimeoutError as error:
            raise click.ClickException(str(error)) from None
        except LeaseLost:
            raise click.ClickException(f"the lock {path} was lost, so the command was stopped") from None
    sys.exit(code)


def _leave(number: int, _: FrameType | None) -> None:
    """Ends the program like Ctrl-C does, so that its entry doesn't keep the lock from others."""
    sys.exit(128 + number)
