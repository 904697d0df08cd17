"""`etcdpyctl revert`, for a directory of v2."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import click

from etcdpy.cli import reverting
from etcdpy.cli.clients import async_client_of
from etcdpy.cli.connecting import connects
from etcdpy.cli.etcdctl.command import canonical
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.revert_space import NeededSpace
from etcdpy.cli.reverting import Request
from etcdpy.mirror.tree import is_within
from etcdpy.recovery.revert import space, undo_file, v2
from etcdpy.recovery.revert.origin import Origin
from etcdpy.recovery.revert.outcome import Outcome
from etcdpy.recovery.revert.plan import Entry, plan_v2


class _Past(NamedTuple):
    """None is a key that didn't exist. A backup `is_whole`, but an undo file says nothing about other keys.
    A backup with TTLs has its `cluster_time`, and its expirations are by that clock. Others are by this machine's."""

    nodes: Mapping[str, Entry | None]
    is_whole: bool
    origin: Origin
    expiry_above: float | None = None
    cluster_time: float = 0


@click.command()
@click.argument("directory")
@reverting.flags
@connects
def revert(
    target: Target,
    directory: str,
    source: Path | None,
    until: tuple[str, int] | None,
    history: str | None,
    keep_new: bool,
    dry_run: bool,
    yes: bool,
) -> None:
    """Restore a v2 DIRECTORY from a backup, while the cluster runs.

    Modified and deleted keys are restored, and newer keys are deleted. Keys whose TTL has expired are skipped. The
    command previews the changes and asks for confirmation. If a key is modified concurrently, it is skipped and the
    exit code is 1. The last line of output is the command that undoes the revert. For v3 keys, use `etcdpyctl v3
    revert`.

    \b
    etcdpyctl revert /app --until '10m ago' --from /backup
    etcdpyctl revert /app --from monday.db
    """
    if not directory:
        raise click.UsageError("DIRECTORY is empty: write / for all keys")
    if source is None:
        raise click.UsageError("v2 has no history: give --from with a snapshot file or a folder of `snapshot follow`")
    reverting.require_terminal(dry_run=dry_run, yes=yes)
    root = canonical(directory).rstrip("/") or "/"
    request = Request("revert", [root], source, until[1] if until else None, keep_new=keep_new, history=history)
    past = _from_undo_file(request, source, root) if undo_file.is_undo_file(source) else _from_backup(request, root)
    present, lead, members = asyncio.run(_read(target, root, past))
    runs = reverting.unfinished_runs(target, reverting.identify_cluster(target, members, past.origin), request)
    plan = plan_v2(_wanted(past, present, root, lead), present, time.time(), keep_new=keep_new)
    needed = NeededSpace(target, space.added_by_v2(plan.changes))
    if not reverting.confirm(plan, needed, runs, dry_run=dry_run, yes=yes):
        return
    keys = [change.key for change in plan.changes]
    try:
        saved = undo_file.save(keys, present)
    except OSError as error:
        raise click.ClickException(
            f"nothing was changed, because the way back cannot be saved: {error}. Set TMPDIR to another directory"
        ) from None

    async def write(outcome: Outcome) -> None:
        async with async_client_of(target) as etcd:
            await v2.Writer(etcd, present, outcome).write(plan.changes)

    def write_and_record(outcome: Outcome) -> None:
        try:
            asyncio.run(write(outcome))
        finally:
            if outcome.failed:  # the way back must keep what others have written
                undo_file.save((key for key in keys if key not in outcome.failed), present, replacing=saved)

    reverting.apply(request, len(keys), write_and_record, Request("revert", [root], saved), runs)


def _from_undo_file(request: Request, file: Path, root: str) -> _Past:
    if request.until is not None or request.history is not None:
        raise click.UsageError(f"--until and --history need a folder of `snapshot follow`, but {file} is a file")
    nodes = {key: entry for key, entry in undo_file.load(file).items() if is_within(key, root)}
    return _Past(nodes, False, Origin())


def _from_backup(request: Request, root: str) -> _Past:
    backup = reverting.load_backup(request)
    if backup.lacks_v2:
        raise click.ClickException(f"{request.source} can't revert a directory of v2: {backup.lacks_v2}")
    if not (nodes := backup.v2_nodes(root)):
        reverting.tell(f"Warning: v2 had no key at {reverting.shown_key(root)} then.")
    return _Past(nodes, True, backup.origin, backup.v2_expiry_above(root), backup.v2_time)


async def _read(target: Target, root: str, past: _Past) -> tuple[dict[str, Entry], float, frozenset[int]]:
    """The present, the seconds by which this machine's clock is ahead of that of the past's expirations, and the ids
    of the members."""
    async with async_client_of(target) as etcd:
        present = await v2.read(etcd, root, past.nodes)
        members = await reverting.member_ids(etcd.members) if past.origin.members else frozenset()
        lead = await v2.clock_lead(etcd, present) if past.cluster_time else 0
    if not past.is_whole:
        return {key: entry for key, entry in present.items() if key in past.nodes}, 0, members
    return present, min(lead, time.time() - past.cluster_time), members  # no TTL can be longer than it was then


def _wanted(past: _Past, present: Mapping[str, Entry], root: str, lead: float) -> dict[str, Entry]:
    """If the root is gone, it may have expired with a directory above it. So it inherits that TTL."""
    nodes = {key: entry for key, entry in past.nodes.items() if entry is not None}
    if past.expiry_above and root not in present:
        nodes[root] = nodes[root]._replace(expires=min(past.expiry_above, nodes[root].expires or past.expiry_above))
    return {key: one._replace(expires=one.expires + lead) if one.expires else one for key, one in nodes.items()}
