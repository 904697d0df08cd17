"""`etcdpyctl clients`: who causes the load."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import click

from etcdpy.cli import reports
from etcdpy.cli.connecting import connects
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.etcdctl.output import size
from etcdpy.cli.tree import printable

NUMBERS: Final = ("CPU", "REQUESTS", "IN", "OUT", "CONNS", "WATCHES", "THROTTLED")
TEXTS: Final = ("MEMBER", "HOST", "USER", "METHOD", "AGENT")


@click.command()
@reports.write_out
@connects
def clients(target: Target, write_out: str | None) -> None:
    """Show the clients of all members over the last minute, sorted by CPU time.

    A client is identified by host, user and user agent. METHOD is its most expensive method. WATCHES counts its open
    watches. THROTTLED counts how often it waited for CPU time or memory. If a member has more than 500 clients, rows
    with * aggregate the least active. Requires the root role if authentication is enabled.
    """
    report = reports.fetch(target, "/ui/clients")
    if write_out == "json":
        reports.print_json(report["rows"])
    else:
        reports.print_table((*NUMBERS, *TEXTS), map(_cells, report["rows"]), texts=TEXTS)
    for member, reason in report["missing"].items():
        click.echo(printable(f"The clients of {member} are missing: {reason}."), err=True)


def _cells(row: Mapping[str, Any]) -> list[str]:
    return [
        f"{row['cpu_seconds']:.3f}s",
        f"{row['requests']:,}",
        size(row["bytes_in"]),
        size(row["bytes_out"]),
        *(f"{row[name]:,}" for name in ("connections", "watches", "throttled")),
        *(row[name.lower()] or "-" for name in TEXTS),
    ]
