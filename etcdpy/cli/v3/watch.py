"""`etcdpyctl v3 watch`."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Final

import click

from etcdpy.base.golang.quote import quote
from etcdpy.base.protocol.kinds import Fields
from etcdpy.cli.clients import v3_client_of
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.v3.flags import GoCommand, connects_and_prints, key_range, number, prefix
from etcdpy.cli.v3.output import EVENTS, Printer, show
from etcdpy.client.v3 import Client, Event, Item, Resync
from etcdpy.client.v3.watching import Watching

COMMAND: Final = "etcdpy.watch_command"


class _WithCommand(GoCommand):
    """What follows `--` is a command, not the end of a range."""

    def parse_args(self, context: click.Context, args: list[str]) -> list[str]:
        end = args.index("--") if "--" in args else len(args)
        context.meta[COMMAND] = args[end + 1 :]
        return super().parse_args(context, args[:end])


@click.command(cls=_WithCommand)
@click.argument("key")
@click.argument("range_end", required=False, metavar="[RANGE_END] [-- COMMAND...]")
@prefix
@number("--rev", help="Start watching at this revision.")
@click.option("--prev-kv", is_flag=True, help="Also print the previous key and value.")
@connects_and_prints
def watch(
    target: Target, printer: Printer, key: str, range_end: str | None, prefix: bool, rev: int, prev_kv: bool
) -> None:
    """Print each change of KEY, or of all keys from KEY to just before RANGE_END, until Ctrl-C.

    The watch resumes when a member fails. It exits with an error if a compaction has removed changes that it needs.

    COMMAND runs for each change, with ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and ETCD_WATCH_VALUE.
    As in etcdctl, the last three are in quotes. If COMMAND fails, the watch exits.
    """
    keys = key_range(key, range_end, prefix=prefix)
    command = click.get_current_context().meta[COMMAND]
    with suppress(KeyboardInterrupt), v3_client_of(target, for_long=True) as etcd:
        # This fails if no member answers, whereas a watch waits for one.
        header = etcd.call("KV.Range", key=keys["key"], count_only=True)["header"]
        for change in _changes(etcd, keys, rev, header["revision"], prev_kv):
            show(printer.event({"cluster_id": header["cluster_id"], "revision": change.revision}, _event(change)))
            if command:
                _run(command, change)


def _changes(etcd: Client, keys: Fields, first: int, present: int, previous: bool) -> Iterator[Event]:
    """`first` is 0 for the next change, or a revision. As in etcdctl, it may be the compacted one, or a future one."""
    with closing(Watching(etcd.session, keys, min(first - 1, present) if first else present, previous)) as watching:
        watching.earliest = first or 1
        while True:
            change = etcd.run(watching.next())
            if isinstance(change, Resync):
                raise click.ClickException(
                    "watch was canceled: the revision that it needs has been compacted, or the store was restored."
                    f" The store is at revision {change.revision}"
                )
            yield change


def _event(change: Event) -> Fields:
    fields = {
        "type": EVENTS.index(change.action.upper()),
        "kv": _item(change.item),
        "prev_kv": change.previous and _item(change.previous),
    }
    return {name: value for name, value in fields.items() if value}


def _item(item: Item) -> Fields:
    names = ("create_revision", "mod_revision", "version", "value", "lease")
    fields = {name: value for name in names if (value := getattr(item, name))}
    return {"key": item.key.encode(errors="surrogateescape"), **fields}


def _run(command: list[str], change: Event) -> None:
    about = {
        "ETCD_WATCH_REVISION": str(change.revision),
        "ETCD_WATCH_EVENT_TYPE": quote(change.action.upper()),
        "ETCD_WATCH_KEY": quote(change.item.key),
        "ETCD_WATCH_VALUE": quote(change.item.value.decode(errors="surrogateescape")),
    }
    try:
        code = subprocess.call(command, stdin=subprocess.DEVNULL, env={**os.environ, **about})
    except OSError as error:
        raise click.ClickException(f"{command[0]}: {error.strerror}") from None
    if code:
        raise click.ClickException(f"{command[0]} ended with exit code {code if code > 0 else 128 - code}")
