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
from etcdpy.cli.member_urls import MemberUrls
from etcdpy.client import EtcdError, NoV2Api, membership
from etcdpy.client.http import Request

COLUMNS: Final = ("Member", "Role", "Reads/s", "Writes/s", "Mean ms", "Watchers", "Keys expire", "URL")
_SAMPLE: Final = re.compile(r"^(\w+)(\{.*\})? (\S+)$", re.M)
V2_LATENCY: Final = "etcd_http_successful_duration_seconds"
V3_LATENCY: Final = "grpc_server_handling_seconds"
V3_REQUESTS: Final = "grpc_server_handled_total"
V3_READS: Final = ("Range", "LeaseTimeToLive", "LeaseLeases")
V3_WRITES: Final = ("Put", "DeleteRange", "Txn", "Compact", "LeaseGrant", "LeaseRevoke")
READS: Final = ("GET", "QGET", "HEAD")
ANSWER_SECONDS: Final = 1.0
"""Without an answer in this time, a member is shown as down."""


class Sample(NamedTuple):
    """A member's counters at `time`. `seconds` is the total latency of `timed` requests: etcd measures that of v3 only
    with `--metrics=extensive`."""

    time: float
    role: str
    reads: float
    writes: float
    seconds: float
    watchers: int
    expired: int
    timed: float = 0.0
    has_slow_disk: bool = False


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
    """Show the members, the leader, request rates, latencies and watchers, of both APIs.

    The table is updated until Ctrl-C. Without a terminal, it is printed once, as plain text.
    """
    tables = _tables(target, interval)
    if once or not sys.stdout.isatty():
        next(tables)  # a rate needs two samples
        rows, notes = next(tables)
        for line in [COLUMNS, *rows]:
            click.echo("\t".join(line))
        for note in notes:
            click.echo(note, err=True)
        return
    _show(tables)


def _show(tables: Iterator[tuple[list[Row], list[str]]]) -> None:
    from rich.live import Live
    from rich.table import Table
    from rich.text import Text

    with Live(screen=True, auto_refresh=False) as live:
        for rows, notes in tables:
            table = Table(*COLUMNS, title="etcdpy", caption=Text("\n".join([*notes, "Press Ctrl-C to stop"])))
            for row in rows:
                style = "bold green" if row.role == "leader" else "red" if row.role == "down" else ""
                table.add_row(*map(Text, row), style=style)  # in a plain string, `[fd00::1]` would be markup
            live.update(table, refresh=True)


def _tables(target: Target, interval: float) -> Iterator[tuple[list[Row], list[str]]]:
    """Yields a table and its notes for each interval, until Ctrl-C."""
    before: dict[str, Sample] = {}
    cluster, places = Connection(target, "simple"), MemberUrls(target)
    try:
        while True:
            members = cluster.run(membership.listing(cluster.session)).members
            chosen = places.choose([(member["id"], member["clientURLs"]) for member in members])
            rows, notes = [], []
            for member, urls in zip(members, chosen, strict=True):
                url = next(iter(urls), "")
                sample = _look(target, url) if url else None
                rows.append(_row(member["name"] or member["id"], url, before.get(url), sample))
                if sample is not None:
                    before[url] = sample
                    if sample.has_slow_disk:
                        notes.append(f"{rows[-1].name}: slow disk")
            yield rows, notes
            time.sleep(interval)
    except KeyboardInterrupt:
        return
    finally:
        cluster.close()


def _look(target: Target, url: str) -> Sample | None:
    """Asks the member itself. Returns None without an answer."""
    member = Connection(target._replace(endpoints=(url,), learns=False, timeout=ANSWER_SECONDS), "simple")
    try:
        try:
            state = member.ask(Request("GET", "/v2/stats/self")).json()["state"]
            store = member.ask(Request("GET", "/v2/stats/store")).json()
        except NoV2Api:
            state, store = "", {"watchers": 0, "expireCount": 0}
        metrics = _Metrics(member.ask(Request("GET", "/metrics")).text())
    except EtcdError:
        return None
    finally:
        member.close()
    leads = state == "StateLeader" if state else metrics.total("etcd_server_is_leader")
    v2_requests, v2_reads = metrics.total(f"{V2_LATENCY}_count"), metrics.total(f"{V2_LATENCY}_count", READS)
    v3_methods = V3_READS + V3_WRITES
    return Sample(
        time.monotonic(),
        "leader" if leads else "follower",
        v2_reads + metrics.total(V3_REQUESTS, V3_READS),
        v2_requests - v2_reads + metrics.total(V3_REQUESTS, V3_WRITES),
        metrics.total(f"{V2_LATENCY}_sum") + metrics.total(f"{V3_LATENCY}_sum", v3_methods),
        store["watchers"] + int(metrics.total("etcd_debugging_mvcc_watcher_total")),
        store["expireCount"] + int(metrics.total("etcd_debugging_server_lease_expired_total")),
        v2_requests + metrics.total(f"{V3_LATENCY}_count", v3_methods),
        bool(metrics.total("etcdpy_disk_slow")),
    )


class _Metrics:
    def __init__(self, text: str) -> None:
        self._samples = _SAMPLE.findall(text)

    def total(self, name: str, methods: tuple[str, ...] = ()) -> float:
        """The sum of a metric's samples, or of those for these HTTP or gRPC methods."""
        return sum(
            float(number)
            for found, labels, number in self._samples
            if found == name and (not methods or any(f'method="{method}"' in labels for method in methods))
        )


def _has_restarted(before: Sample, now: Sample) -> bool:
    """A restart resets the counters."""
    return any(getattr(now, name) < getattr(before, name) for name in ("reads", "writes", "seconds", "expired"))


def _row(name: str, url: str, before: Sample | None, now: Sample | None) -> Row:
    if now is None:
        return Row(name, "down", url=url)
    if before is None or _has_restarted(before, now):
        return Row(name, now.role, watchers=str(now.watchers), url=url)
    seconds = now.time - before.time
    requests = now.timed - before.timed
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
