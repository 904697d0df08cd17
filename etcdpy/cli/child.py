"""A command that runs inside `etcdpyctl` as if it had been started without it: with the same standard streams, signals
and exit code."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Mapping
from typing import Final

import click

from etcdpy.base import own_packages
from etcdpy.cli import guard, system

GRACE_SECONDS: Final = 5.0
LOOK_EVERY_SECONDS: Final = 0.02
FOREVER: Final = 1e9

_OF_THIS_PROCESS: Final = {
    *(signal.SIGKILL, signal.SIGSTOP, signal.SIGCONT, signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU),
    *(signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV, signal.SIGSYS, signal.SIGTRAP),
    *(signal.SIGPIPE, signal.SIGXFSZ),
}
"""Signals for job control and faults. They concern only this process, so they are not passed on."""
_WAITED_FOR: Final = signal.valid_signals() - _OF_THIS_PROCESS
_GUARD: Final = "import sys; sys.path.append(sys.argv[1]); from etcdpy.cli.guard import main; main()"


class CommandWithChild(click.Command):
    """A command with the arguments NAME and COMMAND. Its flags may come before and after NAME, also without `--` before
    COMMAND, whose flags are its own."""

    def parse_args(self, context: click.Context, args: list[str]) -> list[str]:
        flags, words = self._split(context, args)
        more_flags, command = self._split(context, words[1:])
        return super().parse_args(context, [*flags, *more_flags, "--", *words[:1], *command])

    def _split(self, context: click.Context, args: list[str]) -> tuple[list[str], list[str]]:
        """Splits before the first word that is no flag and no value of a flag."""
        context.allow_interspersed_args = False
        flags = click.Command(None, params=[one for one in self.params if isinstance(one, click.Option)])
        _, rest, _ = flags.make_parser(context).parse_args([*args])
        return [one for one in args[: len(args) - len(rest)] if one != "--"], rest


class NotExecutable(click.ClickException):
    exit_code = 126


class NotFound(click.ClickException):
    exit_code = 127


class Child:
    """From its start on, this program's signals are blocked, and `wait` passes them on. Threads that already run must
    block them, too."""

    def __init__(self, words: tuple[str, ...], environment: Mapping[str, str] = os.environ) -> None:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # if it is ignored, exit codes are lost
        before = signal.pthread_sigmask(signal.SIG_BLOCK, _WAITED_FOR)
        self.leaves = threading.Event()
        """Set when the command ends, and as soon as SIGTERM tells it to end."""
        self._code: int | None = None
        self._guard = _Guard()

        def prepare() -> None:
            """Runs in the new process before the command, so that this program can't be killed in between."""
            self._guard.watch(os.getpid())
            signal.pthread_sigmask(signal.SIG_SETMASK, before)

        group = None if _has_terminal() else 0
        try:
            self._process = subprocess.Popen(
                words, env=environment, close_fds=False, process_group=group, preexec_fn=prepare
            )
        except OSError as error:
            self._guard.end()
            if isinstance(error, FileNotFoundError):
                raise NotFound(f"{words[0]}: command not found") from None
            raise NotExecutable(f"{words[0]}: {error.strerror}") from None
        self.pid = self._process.pid
        self._signals = system.BlockedSignals(_WAITED_FOR)

    def wait(self, seconds: float = FOREVER) -> int | None:
        """Returns the exit code as in a shell, or None if the command still runs after this time."""
        deadline = time.monotonic() + seconds
        while self._code is None and not self._collect_exit_code():
            if not self._forward_signal(max(deadline - time.monotonic(), 0.0)):
                return None
        return self._code

    def stop(self) -> None:
        """Ends the command and its descendants, also those that outlive it. The command is reaped last, which keeps
        its ID reserved and the guard running."""
        deadline = time.monotonic() + GRACE_SECONDS
        started = {pid: system.start_time(pid) for pid in (self.pid, *guard.signal_tree(self.pid, signal.SIGTERM))}

        def survivors() -> list[int]:
            return [pid for pid, start in started.items() if start and system.start_time(pid) == start]

        while survivors() or system.group_members(self.pid) or self.wait(0) is None:
            if time.monotonic() >= deadline:
                for pid in (self.pid, *survivors()):
                    guard.signal_tree(pid, signal.SIGKILL)
                return
            self._forward_signal(LOOK_EVERY_SECONDS)

    def _forward_signal(self, seconds: float) -> bool:
        """Pass the next signal on to the command. Return False if none arrives in this time."""
        received = self._signals.receive(seconds)
        if received is None:
            return False
        if received.number != signal.SIGCHLD and not received.is_from_terminal:
            os.kill(self.pid, received.number)
        if received.number == signal.SIGTERM:
            self.leaves.set()
        return True

    def _collect_exit_code(self) -> bool:
        """Returns False if the command still runs."""
        if not system.has_exited(self._process):
            return False
        self._guard.end()  # while no other process can have this id
        code = self._process.wait()
        self._code = code if code >= 0 else 128 - code
        self.leaves.set()
        return True


class _Guard:
    """The process of `guard.py`. It has its own session, because Ctrl-C must not end it before the command."""

    def __init__(self) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-I", "-S", "-B", "-c", _GUARD, own_packages.DIRECTORY],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )

    def watch(self, pid: int) -> None:
        assert self._process.stdin is not None
        os.write(self._process.stdin.fileno(), str(pid).encode())

    def end(self) -> None:
        """Ends the guard, and leaves the command alone."""
        self._process.kill()
        self._process.communicate()


def _has_terminal() -> bool:
    """With a terminal, the command belongs to the same process group as this program, so that Ctrl-C and Ctrl-Z reach
    both. Without one, it gets a group of its own: service managers often send a signal to the whole group, and the
    command would receive it twice."""
    try:
        os.close(os.open("/dev/tty", os.O_RDWR | os.O_NOCTTY))
    except OSError:
        return False
    return True
