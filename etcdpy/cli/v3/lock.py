"""`etcdpyctl v3 lock`: the same lock as that of `etcdctl lock`."""

from __future__ import annotations

import signal
import sys
from contextlib import suppress

import click

from etcdpy.cli.child import CommandWithChild
from etcdpy.cli.clients import v3_client_of
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.lock import run_while_held, taking_lock, ttl_flag, wait_flag
from etcdpy.cli.v3.flags import GoCommand, connects_and_prints
from etcdpy.cli.v3.output import Printer, show


class _WithChild(GoCommand, CommandWithChild):
    arguments = 1


@click.command(cls=_WithChild)
@click.argument("name")
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
@ttl_flag(10)
@wait_flag
@connects_and_prints
def lock(target: Target, printer: Printer, name: str, command: tuple[str, ...], ttl: int, wait: float | None) -> None:
    """Run COMMAND while holding the lock NAME. This is the same lock as `etcdctl lock NAME`.

    COMMAND receives the lock's key in ETCD_LOCK_KEY, and a fencing token in ETCD_LOCK_REV and ETCDPY_LOCK_TOKEN. If the
    lock is lost, COMMAND is stopped. The exit code is that of COMMAND.

    Without COMMAND, this prints the lock's key, and holds the lock until Ctrl-C or SIGTERM.
    """
    code = 0
    etcd = v3_client_of(target, for_long=True)
    with etcd, taking_lock(name, command), etcd.lock(name, ttl=ttl, wait=wait) as held:
        if command:
            code = run_while_held(held, command, ETCD_LOCK_KEY=held.key, ETCD_LOCK_REV=str(held.token))
        else:
            with suppress(KeyboardInterrupt):
                signal.signal(signal.SIGTERM, signal.default_int_handler)
                show(printer.get(etcd.call("KV.Range", key=held.key)))
                held.wait_lost()
    sys.exit(code)
