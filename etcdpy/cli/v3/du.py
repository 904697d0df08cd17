"""`etcdpyctl v3 du`: what fills the store."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from typing import Any, Final

import click

from etcdpy.cli import reports
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.etcdctl.output import size
from etcdpy.cli.v3.flags import NUMBER, GoCommand, connects_v3

TABLE_ROWS: Final = 40
LONGEST_PREFIX: Final = 300
HEADINGS: Final = ("TOTAL", "SHARE", "CURRENT", "HISTORY", "KEYS", "PREFIX")
PARTS: Final = {"v3": "current", "history": "history", "leases": "leases", "v2": "v2 keys"}


@click.command(cls=GoCommand)
@click.argument("prefix", default="")
@click.option("--depth", type=NUMBER, default=1, help="Levels of / below PREFIX: 1 by default, 0 for one sum.")
@reports.write_out
@connects_v3
def du(target: Target, prefix: str, depth: int, write_out: str | None) -> None:
    """Show the space used under PREFIX, largest first.

    HISTORY is old versions and deleted keys, which a compaction frees. SHARE is the fraction of dbSize. The table lists
    the 40 largest rows, and JSON up to 10,000. A final row totals the rest. Requires the root role if authentication is
    enabled.
    """
    limit = "" if write_out == "json" else f"&limit={TABLE_ROWS}"
    report = reports.fetch(target, f"/ui/v3/sizes?prefix={os.fsencode(prefix).hex()}&depth={depth}{limit}")
    rows = [row | {"prefix": bytes.fromhex(row["prefix"]).decode(errors="backslashreplace")} for row in report["rows"]]
    if write_out == "json":
        reports.print_json(rows)
        return
    parts, quota = report["parts"], report["quota"]
    used = sum(parts.values())
    reports.print_table(HEADINGS, [_cells(row, used) for row in rows], texts=["PREFIX"])
    click.echo(f"\nThe store has {size(used)}: " + ", ".join(f"{size(parts[one])} {PARTS[one]}" for one in PARTS) + ".")
    if quota < sys.maxsize:
        click.echo(f"That is {used / quota:.0%} of the quota of {size(quota)}.")
    if parts["history"] and report["compacted"] == report["revision"]:
        click.echo("The keys that the newest revision deleted stay: write or delete another key, and compact again.")
    elif 2 * parts["history"] > used:
        click.echo(f"To discard the history of all keys, run `etcdpyctl v3 compact {report['revision']}`.")


def _cells(row: Mapping[str, Any], used: int) -> list[str]:
    total = row["bytes"] + row["history_bytes"]
    name = f"({row['others']:,} more)" if "others" in row else row["prefix"] or "(all keys)"
    if len(name) > LONGEST_PREFIX:
        name = f"{name[:LONGEST_PREFIX]}…"
    share = f"{total / max(used, total):.0%}"
    return [size(total), share, size(row["bytes"]), size(row["history_bytes"]), f"{row['keys']:,}", name]
