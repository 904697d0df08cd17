"""`etcdpyctl exec`: runs a program with a directory as its configuration, and reloads it after each change.

A new document is checked, and its file is written, before the program is touched. So a failure leaves the program
running on its last configuration.
"""

from __future__ import annotations

import os
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

import click

from etcdpy.cli.child import Child, CommandWithChild
from etcdpy.cli.clients import client_of
from etcdpy.cli.config import flags, writing
from etcdpy.cli.config.following import Burst, Follower
from etcdpy.cli.config.reading import format_of
from etcdpy.cli.config.variables import check_size, default_prefix, system_variables, variables_of
from etcdpy.cli.connecting import print_warnings
from etcdpy.cli.daemon_output import say
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.parameter_type import LocalPath
from etcdpy.cli.tree import printable
from etcdpy.client.values import Tree

LOOK_EVERY_SECONDS: Final = 0.1


def _read_signal(text: str) -> signal.Signals:
    with suppress(KeyError, ValueError):
        name = "SIG" + text.upper().removeprefix("SIG")
        number = signal.Signals(int(text)) if text.isdigit() else signal.Signals[name]
        if number not in (signal.SIGKILL, signal.SIGSTOP):
            return number
    raise ValueError(f"{text!r} is not a signal that a program can handle, such as HUP or USR1")


@click.command("exec", cls=CommandWithChild)
@click.argument("key", type=flags.read_key)
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
@click.option(
    "--env-prefix",
    metavar="PREFIX",
    help="Start each name with PREFIX_. Default: the directory's name, or none with --file.",
)
@click.option(
    "--file",
    type=LocalPath(dir_okay=False, readable=False, path_type=Path),
    metavar="PATH",
    help="Write the document to this file instead: as YAML or .env if its name says so, otherwise as JSON.",
)
@flags.typed
@click.option("--signal", "number", type=_read_signal, metavar="NAME", help="Send this signal instead of restarting.")
@flags.uses_documents
def exec_(
    target: Target,
    key: str,
    command: tuple[str, ...],
    env_prefix: str | None,
    file: Path | None,
    typed: bool,
    number: signal.Signals | None,
) -> None:
    """Run COMMAND with the directory KEY as its environment, and restart it once per change.

    /shop/db/host becomes SHOP_DB_HOST. If the store is down or the directory becomes unusable, COMMAND keeps
    running on its last configuration. The exit code is that of COMMAND.
    """
    if typed and not file:
        raise click.UsageError("--typed needs --file: environment variables have no types")
    delivery = _File(key, file, env_prefix, typed) if file else _Variables(key, command, env_prefix)
    print_warnings()
    if number and not file:
        _tell(f"without --file, the program gets {number.name} after a change, but its environment can't change")
    with client_of(target) as etcd:
        first = etcd.get_tree(key)
        delivery.update(first)
        child = Child(command, delivery.environment, awaits_background=True)
        with Follower(etcd, key, first) as follower:
            code = _Supervisor(key, child, follower, delivery, number).run()
    sys.exit(code)


class _Variables:
    def __init__(self, key: str, command: tuple[str, ...], prefix: str | None) -> None:
        self.environment: dict[str, str] = {}
        self._key = key
        self._command = command
        self._prefix = default_prefix(key) if prefix is None else prefix

    def update(self, tree: Tree) -> bool:
        """Return whether the environment has changed. Raises ValueError."""
        environment = {**os.environ, **variables_of(tree, self._key, self._prefix)}
        check_size(environment, self._command)
        previous, self.environment = self.environment, environment
        return environment != previous


class _CannotWrite(ValueError):
    """Unlike an unusable document, a full disk may pass without another change."""


class _File:
    def __init__(self, key: str, path: Path, prefix: str | None, typed: bool) -> None:
        self.environment = dict(os.environ)
        self._key = key
        self._path = path
        self._prefix = prefix or ""
        self._typed = typed
        self._format = format_of(path.name) or "json"
        self._text: str | None = None
        if self._format not in writing.FORMATS:
            raise click.UsageError(f"--file {path}: the file can be JSON, YAML or .env, but not {self._format.upper()}")
        if prefix is not None and self._format != "env":
            raise click.UsageError("with --file, --env-prefix applies only to a .env file")

    def update(self, tree: Tree) -> bool:
        """Return whether the file has changed. Raises ValueError."""
        text = writing.render(tree, self._key, self._format, typed=self._typed, prefix=self._prefix)
        if text == self._text:
            return False
        try:
            writing.replace_file(self._path, text)
        except OSError as error:
            raise _CannotWrite(f"can't write {self._path}: {error.strerror or error}") from None
        self._text = text
        if self._format == "env" and (names := system_variables(variables_of(tree, self._key, self._prefix))):
            _tell(f"warning: {self._path} sets the shell's own {', '.join(names)}. Consider --env-prefix.")
        return True


class _Supervisor:
    def __init__(
        self, key: str, child: Child, follower: Follower, delivery: _Variables | _File, number: signal.Signals | None
    ) -> None:
        self._key = printable(key)
        self._child = child
        self._follower = follower
        self._delivery = delivery
        self._number = number
        self._seen: Tree | Exception | None = None
        self._burst = Burst()
        self._problem = ""  # why the newest document is unusable
        self._is_offline = False

    def run(self) -> int:
        """Return the program's exit code."""
        while (code := self._child.wait(LOOK_EVERY_SECONDS)) is None:
            if self._child.has_failed:  # a leftover worker must not hide the crash from a service manager
                self._child.stop()
                continue
            self._report_outage()
            if (latest := self._follower.latest) is not self._seen:
                self._seen = latest
                self._burst.extend(time.monotonic())
            if self._burst.is_over(time.monotonic()) and not self._child.is_asked_to_stop and self._deliver():
                self._reload()
        return code

    def _reload(self) -> None:
        if self._number:
            _tell(f"{self._key} has changed: sending {self._number.name}")
            self._child.send_signal(self._number)
            return
        _tell(f"{self._key} has changed: restarting the program")
        self._child.stop()
        if not self._child.is_asked_to_stop:
            self._deliver()  # a change during the shutdown needs no restart of its own
            self._child.start_again(self._delivery.environment)

    def _deliver(self) -> bool:
        """Prepare the newest document for the program. Return whether its configuration has changed."""
        latest = self._seen = self._follower.latest
        self._burst = Burst()
        if isinstance(latest, Exception) or not latest.exists:
            self._report(flags.describe(latest) if isinstance(latest, Exception) else f"{self._key} was deleted")
            return False
        try:
            has_changed = self._delivery.update(latest)
        except (ValueError, RecursionError) as error:
            if isinstance(error, _CannotWrite):
                self._burst.extend(time.monotonic())
            self._report(flags.describe(error))
            return False
        self._report("")
        return has_changed

    def _report(self, problem: str) -> None:
        if problem != self._problem:
            self._problem = problem
            _tell(_keeping(problem) if problem else f"{self._key} is usable again")

    def _report_outage(self) -> None:
        outage = self._follower.outage
        if (outage is not None) != self._is_offline:
            self._is_offline = outage is not None
            _tell(_keeping(f"the store is unavailable: {flags.describe(outage)}") if outage else "the store is back")


def _keeping(reason: str) -> str:
    return f"warning: the program keeps its last configuration: {reason}"


def _tell(text: str) -> None:
    say(f"etcdpyctl: {text}")
