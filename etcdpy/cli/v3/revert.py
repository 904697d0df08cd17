"""`etcdpyctl v3 revert`."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

import click

from etcdpy.cli import reverting
from etcdpy.cli.clients import async_v3_client_of
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.revert_space import NeededSpace
from etcdpy.cli.reverting import Request
from etcdpy.cli.v3.flags import NUMBER, GoCommand, connects_v3
from etcdpy.client import HistoryCleared, InvalidRequest
from etcdpy.client.v3 import AsyncClient, Item
from etcdpy.recovery import moments
from etcdpy.recovery.revert import space, v3
from etcdpy.recovery.revert.origin import Origin
from etcdpy.recovery.revert.outcome import Outcome
from etcdpy.recovery.revert.plan import Plan, needed_leases, plan_v3

STOP_THE_CONTROLLERS: Final = (
    "Warning: these are keys of Kubernetes. Stop the controller manager (each kube-controller-manager) first, and start"
    " it after the revert. The objects return one by one, so its garbage collector would delete those whose owner it"
    " knows as deleted, and its controllers would replace those that are still missing."
)


class _Past(NamedTuple):
    """Only a backup knows the TTLs of its leases, and its origin."""

    items: dict[str, Item]
    granted_ttls: dict[int, int]
    origin: Origin


@click.command(cls=GoCommand)
@click.argument("prefixes", nargs=-1, metavar="PREFIX...")
@click.option("--all", "whole_store", is_flag=True, help="Revert the whole store instead of a PREFIX.")
@click.option("--until-revision", type=NUMBER, help="A revision in the MVCC history or the archive.")
@reverting.flags
@connects_v3
def revert(
    target: Target,
    prefixes: Sequence[str],
    whole_store: bool,
    until_revision: int | None,
    source: Path | None,
    until: tuple[str, int] | None,
    history: str | None,
    keep_new: bool,
    dry_run: bool,
    yes: bool,
) -> None:
    """Restore the keys under each PREFIX to an earlier point in time, while the cluster runs.

    Modified and deleted keys are restored, and newer keys are deleted. Keys whose lease no longer exists are skipped.
    The command previews the changes and asks for confirmation. If a key is modified concurrently, it is skipped and the
    exit code is 1. The last line of output is the command that undoes the revert.

    \b
    etcdpyctl v3 revert /app/ --until-revision 4710
    etcdpyctl v3 revert /app/ --until '10m ago' --from /backup
    etcdpyctl v3 revert /app/ --from monday.db
    """
    prefixes = _validated_prefixes(prefixes, whole_store=whole_store)
    request = Request("v3 revert", prefixes, source, until[1] if until else None, until_revision, keep_new, history)
    _validate(request, until[0] if until else "")
    reverting.require_terminal(dry_run=dry_run, yes=yes)
    plan, past, members = asyncio.run(_plan(target, request, _from_backup(request) if source else None))
    runs = reverting.unfinished_runs(target, reverting.identify_cluster(target, members, past.origin), request)
    added = space.added_by_v3(plan.changes, from_history=source is None)
    needed = NeededSpace(target, added, None if source else until_revision, space.added_on_etcd(plan.changes))
    warning = STOP_THE_CONTROLLERS if any(map(v3.is_of_kubernetes, plan.changes)) else ""
    if not reverting.confirm(plan, needed, runs, dry_run=dry_run, yes=yes, warning=warning):
        return

    async def write(outcome: Outcome) -> None:
        async with async_v3_client_of(target, waits=True) as etcd:
            await v3.Writer(etcd, past.granted_ttls, outcome).write(plan.changes)

    way_back = Request("v3 revert", prefixes, until_revision=asyncio.run(_revision(target, prefixes[0])))
    reverting.apply(request, len(plan.changes), lambda outcome: asyncio.run(write(outcome)), way_back, runs)


def _validated_prefixes(prefixes: Sequence[str], *, whole_store: bool) -> Sequence[str]:
    """An unset variable in a script must not mean all keys."""
    if "" in prefixes:
        raise click.UsageError("PREFIX is empty: for the whole store, write --all in its place")
    if bool(prefixes) == whole_store:
        raise click.UsageError("give either a PREFIX, or --all for the whole store")
    return prefixes or [""]


def _validate(request: Request, until_text: str) -> None:
    if request.until_revision == 0:
        raise click.UsageError("--until-revision 0: expected a revision, which is at least 1")
    if until_text and request.until_revision:
        raise click.UsageError("choose one of --until and --until-revision")
    if not request.source and until_text:
        raise click.UsageError(
            "--until needs --from with a folder of `snapshot follow`: the store's history has no times"
        )
    if not request.source and request.history is not None:
        raise click.UsageError("--history needs --from with a folder of `snapshot follow`")
    if not (request.source or request.until_revision):
        raise click.UsageError("give --until-revision for the store's own history, or --from for a backup")
    for word in request.prefixes if until_text and len(request.prefixes) > 1 else ():
        with suppress(ValueError):  # without quotes, `--until 2026-12-27 15:03` would mean midnight
            moments.parse(f"{until_text} {word}", moments.now())
            raise click.UsageError(f"{word!r} looks like a part of the time: write --until '{until_text} {word}'")


def _from_backup(request: Request) -> _Past:
    backup = reverting.load_backup(request)
    items = backup.v3_keys(map(os.fsencode, request.prefixes))
    return _Past(items, backup.granted_ttls(items.values()), backup.origin)


async def _from_history(etcd: AsyncClient, request: Request) -> _Past:
    revision = request.until_revision
    try:
        return _Past(await v3.read(etcd, map(os.fsencode, request.prefixes), revision), {}, Origin())
    except HistoryCleared:
        raise click.ClickException(
            f"revision {revision} has been compacted. Give a backup with --from: a folder of `snapshot follow`, or a"
            " snapshot file in place of --until-revision"
        ) from None
    except InvalidRequest as error:
        raise click.ClickException(f"--until-revision {revision}: {error.message}") from None


async def _plan(target: Target, request: Request, past: _Past | None) -> tuple[Plan[Item], _Past, frozenset[int]]:
    """Also returns the ids of the members."""
    async with async_v3_client_of(target, waits=False) as etcd:
        past = past or await _from_history(etcd, request)
        present = await v3.read(etcd, map(os.fsencode, request.prefixes))
        members = await reverting.member_ids(etcd.members) if past.origin.members else frozenset()
        live = await v3.live_leases(etcd, needed_leases(past.items, present), past.granted_ttls)
    if not past.items:
        reverting.tell("Warning: no key had this prefix then.")
    return plan_v3(past.items, present, live, keep_new=request.keep_new), past, members


async def _revision(target: Target, prefix: str) -> int:
    """After the question, so that the way back keeps what others have written while the user was thinking."""
    async with async_v3_client_of(target, waits=True) as etcd:
        return await v3.present_revision(etcd, os.fsencode(prefix))
