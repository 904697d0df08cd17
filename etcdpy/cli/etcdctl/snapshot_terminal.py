"""The argument, the progress line and the errors of all `snapshot` commands."""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from etcdpy.cli.etcdctl.command import Failure, Options
from etcdpy.cli.etcdctl.output import size
from etcdpy.cli.paths import COPY_WITH_RCLONE, local_path


def only_path(options: Options) -> Path:
    """A misspelled flag after the file, and the second word of a time without quotes, arrive as arguments."""
    if len(options.arguments) != 1 or not options.arguments[0]:
        given = ", ".join(map(repr, options.arguments)) or "none"
        raise Failure(1, f"Error: this command needs exactly one file name, but got {given}")
    try:
        return local_path(options.arguments[0], COPY_WITH_RCLONE)
    except ValueError as error:
        raise Failure(1, f"Error: {error}") from None


@contextmanager
def one_line_errors() -> Iterator[None]:
    """SIGTERM and SIGHUP have the same effect as Ctrl-C, so that unfinished files are removed."""
    from cluster.storage.failures import DataCorrupt, DiskFull, StorageFailed
    from etcdpy.recovery.restore import CannotRestore
    from etcdpy.recovery.save import CannotSave
    from etcdpy.recovery.snapshot_file import InvalidSnapshot

    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) == signal.SIG_DFL:
            signal.signal(number, signal.default_int_handler)
    try:
        yield
    except (
        CannotRestore,
        CannotSave,
        InvalidSnapshot,
        DataCorrupt,
        DiskFull,
        StorageFailed,
        OSError,
        ValueError,
    ) as error:
        raise Failure(1, f"Error: {error}") from None


@contextmanager
def progress_line(file: Path) -> Iterator[Callable[[str, int, int], None]]:
    """On a terminal, shows how far the work on a file is, and clears the line at the end."""
    is_terminal, shown = sys.stderr.isatty(), ""

    def show(step: str, done: int, total: int) -> None:
        nonlocal shown
        line = f"{step} {file.name}: {100 * done // total}% of {size(total)}" if total else f"{step}: {size(done)}"
        if is_terminal and line != shown:
            print(f"\r\033[K{line} ", end="", file=sys.stderr, flush=True)
            shown = line

    try:
        yield show
    finally:
        if shown:
            print("\r\033[K", end="", file=sys.stderr, flush=True)
