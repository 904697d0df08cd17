"""`etcdpyctl top`: a table of the members and their activity, updated once a second."""

from __future__ import annotations

import re
import sys
import time
from collections.abc import Iterator
from typing import Final, NamedTuple

import click

from etcdpy.cli.connecting import connects
from etcdpy.cli.etcdctl.connection import Connection, Target
from etcdpy.client import EtcdError
from etcdpy.client.http import Request

COLUMNS: Final = ("Member", "Role", "Reads/s", "Writes/s", "Mean ms", "Watchers", "Keys expire", "URL")
_SAMPLE: Final = re.compile(r'^etcd_http_successful_duration_seconds_(count|sum)\{method="(\w+)"\} (\S+)$', re.M)
READS: Final = ("GET", "QGET", "HEAD")
ANSWER_SECONDS: Final = 1.0
"""Without an answer in this time, a member is shown as down."""


class Sample(NamedTuple):
    """A member's counters at `time`. `seconds` is the sum of its response times."""

    time: float
    role: str
    reads: float
    writes: float
    seconds: float
    watchers: int
    expired: int


class Row(NamedTuple):
    name: str
    role: str
    reads: str = ""
    writes: str = ""
    mean: str = ""
    watchers: str = ""
    expired: str = ""
    url: str = ""


@click.command()
@click.option("--once", is_flag=True, help="Print the table once.")
@click.option("--interval", default=1.0, show_default=True, help="Seconds between updates.")
@connects
def top(target: Target, once: bool, interval: float) -> None:
    """Show the members, the leader, request rates, latencies and watchers.

    The table is updated until Ctrl-C. Without a terminal, it is printed once, as plain text.
    """
    tables = _tables(target, interval)
    if once or not sys.stdout.isatty():
        next(tables)  # a rate needs two samples
        rows = next(tables)
        for line in [COLUMNS, *rows]:
            click.echo("\t".join(line))
        return
    _show(tables)


def _show(tables: Iterator[list[Row]]) -> None:
    from rich.live import Live
    from rich.table import Table
    from rich.text import Text

    with Live(screen=True, auto_refresh=False) as live:
        for rows in tables:
            table = Table(*COLUMNS, title="etcdpy", caption="Press Ctrl-C to stop")
            for row in rows:
                style = "bold green" if row.role == "leader" else "red" if row.role == "down" else ""
                table.add_row(*map(Text, row), style=style)  # in a plain string, `[fd00::1]` would be markup
            live.update(table, refresh=True)


def _tables(target: Target, interval: float) -> Iterator[list[Row]]:
    """Yields a table for each interval, until Ctrl-C."""
    before: dict[str, Sample] = {}
    cluster = Connection(target, "simple")
    try:
        while True:
            members = cluster.ask(Request("GET", "/v2/members")).json()["members"]
            rows = []
            for member in members:
                url = next(iter(member["clientURLs"]), "")
                sample = _look(target, url) if url else None
                rows.append(_row(member["name"] or member["id"], url, before.get(url), sample))
                if sample is not None:
                    before[url] = sample
            yield rows
            time.sleep(interval)
    except KeyboardInterrupt:
        return
    finally:
        cluster.close()


def _look(target: Target, url: str) -> Sample | None:
    """Asks the member itself. Returns None without an answer."""
    member = Connection(target._replace(endpoints=(url,), learns=False, timeout=ANSWER_SECONDS), "simple")
    try:
        state = member.ask(Request("GET", "/v2/stats/self")).json()["state"]
        store = member.ask(Request("GET", "/v2/stats/store")).json()
        metrics = member.ask(Request("GET", "/metrics")).text()
    except EtcdError:
        return None
    finally:
        member.close()
    counts: dict[str, float] = {}
    seconds = 0.0
    for kind, method, number in _SAMPLE.findall(metrics):
        if kind == "count":
            counts[method] = float(number)
        else:
            seconds += float(number)
    reads = sum(counts.get(method, 0.0) for method in READS)
    role = "leader" if state == "StateLeader" else "follower"
    writes = sum(counts.values()) - reads
    return Sample(time.monotonic(), role, reads, writes, seconds, store["watchers"], store["expireCount"])


def _has_restarted(before: Sample, now: Sample) -> bool:
    """A restart resets the counters."""
    return any(getattr(now, name) < getattr(before, name) for name in ("reads", "writes", "seconds", "expired"))


def _row(name: str, url: str, before: Sample | None, now: Sample | None) -> Row:
    if now is None:
        return Row(name, "down", url=url)
    if before is None or _has_restarted(before, now):
        return Row(name, now.role, watchers=str(now.watchers), url=url)
    seconds = now.time - before.time
    requests = now.reads + now.writes - before.reads - before.writes
    mean = f"{(now.seconds - before.seconds) / requests * 1000:.2f}" if requests > 0 else ""
    return Row(
        name,
        now.role,
        f"{(now.reads - before.reads) / seconds:.0f}",
        f"{(now.writes - before.writes) / seconds:.0f}",
        mean,
        str(now.watchers),
        f"{(now.expired - before.expired) / seconds:.0f}/s",
        url,
    )
