"""What `revert` and `v3 revert` share: their flags, the preview, the question, the progress and the report."""

from __future__ import annotations

import os
import shlex
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import groupby
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import click

from etcdpy.cli.clients import client_of
from etcdpy.cli.connecting import given_connection_flags
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.etcdctl.snapshot_terminal import progress_line
from etcdpy.cli.paths import COPY_WITH_RCLONE, local_path
from etcdpy.cli.revert_space import NeededSpace
from etcdpy.cli.tree import printable
from etcdpy.client import EtcdError, Member
from etcdpy.client.v3 import Item
from etcdpy.recovery import moments
from etcdpy.recovery.revert.origin import Origin, read_history
from etcdpy.recovery.revert.outcome import Outcome
from etcdpy.recovery.revert.plan import Change, Entry, Plan
from etcdpy.recovery.revert.unfinished import Run, UnfinishedRuns

if TYPE_CHECKING:
    from etcdpy.recovery.revert.backup import Backup

PREVIEW_LINES: Final = 200
SMALL_CHANGES: Final = 128
"""A revert with more shows its progress at once. A smaller one does so when it takes longer than a second."""


class Request(NamedTuple):
    """The command line of a revert. `command` is its name, and `until` a time of `etcdpy.recovery.moments`. The empty
    prefix stands for `--all`."""

    command: str
    prefixes: Sequence[str]
    source: Path | None = None
    until: int | None = None
    until_revision: int | None = None
    keep_new: bool = False
    history: str | None = None

    def line(self) -> str:
        """For a shell, with the connection flags of the running command. It has a fixed time in place of `10m ago`."""
        values = {
            "--until": None if self.until is None else moments.show(self.until),
            "--until-revision": self.until_revision,
            "--from": self.source and self.source.absolute(),
            "--history": self.history,
        }
        flags = [word for flag, value in values.items() if value is not None for word in (flag, str(value))]
        flags += ["--keep-new"] * self.keep_new + given_connection_flags()
        has_dash = any(prefix.startswith("-") for prefix in self.prefixes)
        words = [*flags, "--", *self.prefixes] if has_dash else [*(one or "--all" for one in self.prefixes), *flags]
        return " ".join(["etcdpyctl", self.command, *map(_quoted, words)])


def flags(command: Callable[..., None]) -> Callable[..., None]:
    for option in (
        click.option("-y", "--yes", is_flag=True, help="Skip the confirmation prompt."),
        click.option("--dry-run", is_flag=True, help="Print all changes without applying them."),
        click.option("--keep-new", is_flag=True, help="Keep keys that were created later."),
        click.option("--history", metavar="ID", help="The timeline, if the archive contains several."),
        click.option("--until", type=_moment, metavar="TIME", help="A time in the archive, such as '10m ago'."),
        click.option("--from", "source", type=_source, metavar="PATH", help="A snapshot file or a backup archive."),
    ):
        command = option(command)
    return command


def _moment(text: str) -> tuple[str, int]:
    try:
        return text, moments.parse(text, moments.now())
    except ValueError as error:
        raise click.BadParameter(f"{text!r}: {error}") from None


def _source(text: str) -> Path:
    path = local_path(text, COPY_WITH_RCLONE)
    if not os.path.exists(text):  # also if it is empty, as from an unset variable
        raise click.BadParameter(f"{text!r}: no such file or folder, or no permission to reach it")
    return path


def require_terminal(*, dry_run: bool, yes: bool) -> None:
    if not (dry_run or yes or (sys.stdin is not None and sys.stdin.isatty())):
        raise click.UsageError(
            "there is no terminal to ask on: give --dry-run to see the changes, or --yes to make them"
        )


def load_backup(request: Request) -> Backup:
    from cluster.storage.failures import DataCorrupt
    from etcdpy.recovery.history_choice import HistoryNeeded, Until
    from etcdpy.recovery.revert.backup import Backup
    from etcdpy.recovery.snapshot_file import InvalidSnapshot

    assert request.source is not None
    if request.until is not None:
        tell(f"Understood --until as {moments.show(request.until)}")
    report: list[str] = []
    until = Until(request.until, request.until_revision, request.history)
    try:
        with progress_line(request.source) as progress:
            return Backup(request.source, until, progress, report.append)
    except HistoryNeeded as choice:
        raise click.ClickException(choice.with_commands(lambda name: request._replace(history=name).line())) from None
    except (InvalidSnapshot, DataCorrupt, OSError) as error:
        raise click.ClickException(str(error)) from None
    finally:
        for line in report:
            tell(line)


async def member_ids(list_members: Callable[[], Awaitable[list[Member]]]) -> frozenset[int]:
    with suppress(EtcdError):  # the list may need more rights than the keys
        return frozenset(int(member.id, 16) for member in await list_members())
    return frozenset()


def identify_cluster(target: Target, members: frozenset[int], backup: Origin) -> Origin:
    """Warns of a foreign backup. It is no error: a restore and a move from etcd give the same data a new history."""
    with client_of(target._replace(learns=False)) as etcd:
        cluster = Origin(read_history(etcd), members)
    if difference := backup.difference_from(cluster):
        tell(f"Warning: the backup is from another cluster, or from before a restore: {difference}.")
    return cluster


def unfinished_runs(target: Target, cluster: Origin, request: Request) -> UnfinishedRuns:
    """Those for the same keys. The source doesn't count, because `10m ago` is another time in each run."""
    return UnfinishedRuns(
        ascii([cluster.history or sorted(target.endpoints), request.command, sorted(request.prefixes)])
    )


def tell(text: str) -> None:
    click.echo(text, err=True)


def confirm(
    plan: Plan[Any], space: NeededSpace, runs: UnfinishedRuns, *, dry_run: bool, yes: bool, warning: str = ""
) -> bool:
    """Prints the plan. Returns whether to write. Raises ClickException without space, and Abort if the user says no."""
    _print_some(map(_line, plan.changes), len(plan.changes), dry_run)
    _print_some(_left_out_lines(plan.left_out), len(plan.left_out), dry_run)
    actions = Counter(change.action for change in plan.changes)
    counts = [f"{actions[action]} to {action}" for action in ("create", "update", "delete")]
    counts += [
        f"{plan.equal} equal",
        f"{len(plan.left_out)} left out",
        *([f"{plan.kept} newer kept"] * bool(plan.kept)),
    ]
    click.echo(f"Keys: {', '.join(counts)}.")
    if not plan.changes:
        click.echo("There is nothing to change.")
        if not dry_run:
            runs.forget()
    space.preview()
    if warning:
        tell(warning)
    if dry_run or not plan.changes:
        return False
    if not yes:
        click.confirm(f"Make {_changes(len(plan.changes))}?", abort=True, err=True)
        space.require()  # the store may have grown meanwhile
    return True


def _print_some(lines: Iterable[str], total: int, dry_run: bool) -> None:
    shown = total if dry_run else PREVIEW_LINES
    click.echo("".join(f"{line}\n" for _, line in zip(range(shown), lines, strict=False)), nl=False)
    if total > shown:
        click.echo(f"... and {total - shown} more, which --dry-run lists")


def _line(change: Change[Any]) -> str:
    """Values stay out of the terminal: they may be large, binary or secret."""
    state, notes = change.wanted or change.present, []
    if isinstance(state, Item) and state.lease:
        notes.append(f"lease {state.lease:x}")
    if isinstance(state, Entry):
        notes += ["directory"] * state.is_directory
        notes += [] if state.expires is None else [f"TTL {max(round(state.expires - time.time()), 1)} s"]
    return f"{change.action:9}  {shown_key(change.key)}" + (f"  ({', '.join(notes)})" if notes else "")


def _left_out_lines(reasons: dict[str, str]) -> Iterator[str]:
    return (f"leave out  {shown_key(key)}  ({reason})" for key, reason in reasons.items())


def shown_key(key: str) -> str:
    return printable(key.encode(errors="surrogateescape").decode(errors="backslashreplace"))


def apply(
    request: Request, total: int, write: Callable[[Outcome], object], way_back: Request, runs: UnfinishedRuns
) -> None:
    """Runs `write`, and reports what it has achieved. Ends the program with code 1 unless all went well."""
    progress, reason = _Progress(total, way_back), ""
    outcome = Outcome(progress.show)
    runs.add(way_back.line())
    try:
        progress.show(0)
        write(outcome)
        runs.forget()
    except (EtcdError, OSError) as error:
        reason = printable(str(error))
    except KeyboardInterrupt:
        reason = "interrupted"
    progress.clear()
    for line in _left_out_lines(outcome.left_out):
        click.echo(line)
    for key, why in sorted(outcome.failed.items()):
        tell(f"Error: {shown_key(key)} was not reverted: {why}")
    if reason:
        tell(f"Error: {reason}")
        if "space exceeded" in reason and request.source is None:  # the usual cure for a full store is a compaction
            tell(
                f"Don't compact yet: that would delete revision {request.until_revision}. Raise --quota-backend-bytes,"
                " and run `etcdpyctl v3 alarm disarm`."
            )
        tell(f"The revert is incomplete. To resume, run this again:\n{request.line()}")
    left_out = f", and left out {len(outcome.left_out)} more" if outcome.left_out else ""
    click.echo(f"Made {outcome.done} of {_changes(total)}{left_out}.")
    if outcome.done or reason or runs.earlier:  # without a response, a write may have happened
        click.echo("\n".join(_ways_back(way_back, runs.earlier)))
    if reason or outcome.failed:
        sys.exit(1)


def _ways_back(way_back: Request, earlier: list[Run]) -> Iterator[str]:
    """A revision has all keys. But an undo file has only those of its run, so v2 goes back through each run."""
    revision = f", at revision {way_back.until_revision}" if way_back.until_revision else ""
    if earlier:
        yield f"A revert of these keys began at {earlier[0].began}, and did not finish."
        yield f"For the state before that first run, run{'' if revision else ' these in order'}:"
        yield from [earlier[0].way_back] if revision else [way_back.line(), *(run.way_back for run in earlier[::-1])]
        yield f"The command below leads to the half-reverted state just before this run{revision}."
        yield "To take only this run back, run:"
    else:
        yield f"The command below leads to the state just before this run{revision}."
        yield "If this run continued one from another machine or container, use the last line of that run instead."
        yield "To take the revert back, run:"
    yield way_back.line()


def _changes(number: int) -> str:
    return f"{number} change{'s' * (number != 1)}"


class _Progress:
    """Updates one line on a terminal, and otherwise prints a line for each tenth. It begins with the way back, because
    a program that is killed can't print that at its end."""

    def __init__(self, total: int, way_back: Request) -> None:
        self._total = total
        self._way_back = way_back
        self._is_terminal = sys.stderr.isatty()
        self._begins_at = time.monotonic() + (total <= SMALL_CHANGES)
        self._step: int | None = None

    def show(self, settled: int) -> None:
        step = settled * (100 if self._is_terminal else 10) // self._total
        if step == self._step or time.monotonic() < self._begins_at:
            return
        if self._step is None:
            tell(f"If this is killed, the way back is: {self._way_back.line()}")
        self._step = step
        line = f"Reverting: {settled} of {self._total} ({100 * settled // self._total}%)"
        print(f"\r\033[K{line} " if self._is_terminal else f"{line}\n", end="", file=sys.stderr, flush=True)

    def clear(self) -> None:
        if self._is_terminal and self._step is not None:
            print("\r\033[K", end="", file=sys.stderr, flush=True)


def _quoted(word: str) -> str:
    runs = groupby(word, str.isprintable)
    return "".join((shlex.quote if is_text else _escaped)("".join(run)) for is_text, run in runs) or "''"


def _escaped(text: str) -> str:
    """Control characters and other bytes must not reach the terminal, so `printf` makes them. The shell would drop a
    line break at their end. That needs `$'...'`, which not all shells have."""
    octal = "".join(f"\\{byte:03o}" for byte in os.fsencode(text))
    return f"$'{octal}'" if text.endswith("\n") else f"\"$(printf '{octal}')\""
