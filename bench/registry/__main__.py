"""`python -m bench.registry`: each host keeps ten instances alive, and follows a service (`hosts.py`)."""

from __future__ import annotations

import asyncio
import datetime
import signal
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, Final

import click

from bench.address import Address
from bench.errors import BenchError
from bench.files import DATA, allow_open_files, result_path
from bench.machine import describe
from bench.registry.catalog import measure_catalog
from bench.registry.hosts import FOLLOWED, PREFIX, PROBE, TTL_SECONDS
from bench.registry.load import Load, measured
from bench.registry.report import Result
from bench.result import ETCDPY
from bench.servers import Cluster, Product, plan, run
from etcdpy.client import Client

INSTANCES_PER_HOST: Final = 10
VANISHING_SHARE: Final = 0.1
CHANGES: Final = 20


def measure(cluster: Cluster, count: int, seconds: int) -> dict[str, Any]:
    """Returns the measured fields of the result."""
    urls = ",".join(member.address.url for member in cluster.members)
    instances = count * INSTANCES_PER_HOST
    catalog = asyncio.run(measure_catalog(urls, count, instances))
    _say(f"the catalog: {catalog}")
    began = time.monotonic()
    load = Load(urls, count, INSTANCES_PER_HOST)
    followed = len(_keys(urls, FOLLOWED))
    load.wait(lambda copy: copy.instances == followed)
    started, reads, leader = time.monotonic() - began, _reads(load), _leader(cluster.members[0].address)
    _say(f"{count:,} hosts are ready after {started:.0f} s")
    with measured(cluster, load) as quiet:
        time.sleep(seconds)
    _say(f"nothing changes: {quiet[0]}")
    changes = [_change(urls, load, number) for number in range(CHANGES)]
    with measured(cluster, load) as vanish:
        gone = load.vanish(int(count * VANISHING_SHARE))
        began = time.monotonic()
        left = followed + 1 - len([key for key in gone if key.startswith(f"{FOLLOWED}/")])
        known = load.wait(lambda copy: copy.instances <= left) - began
    _say(f"{len(gone):,} instances vanish: {vanish[0]}")
    time.sleep(TTL_SECONDS)  # a living instance that was not refreshed in time would end now
    return {
        "hosts": count,
        "instances": instances,
        "followed": followed,
        "ttl_seconds": TTL_SECONDS,
        "start_seconds": round(started, 1),
        "quiet": quiet[0],
        "change_ms": round(statistics.median(changes), 1),
        "longest_change_ms": round(max(changes), 1),
        "vanished": len(gone),
        "vanish": vanish[0],
        "gone_after_seconds": round(known, 2),
        "lost": instances + 1 - len(gone) - len(_keys(urls, PREFIX)),
        "read_again": _reads(load) - reads,
        "oldest_seconds": round(max(copy.age for copy in load.copies()), 1),
        "leader_changed": _leader(cluster.members[0].address) != leader,
        "catalog": catalog,
    }


def _change(urls: str, load: Load, number: int) -> float:
    """Changes an instance. Returns the milliseconds until the last host knows of it."""
    value = f"10.0.0.1:{number + 1}"
    with Client(urls) as etcd:
        etcd.health()  # connects
        began = time.monotonic()
        etcd.set(PROBE, value)
    return (load.wait(lambda copy: copy.probe == value) - began) * 1e3


def _keys(urls: str, directory: str) -> set[str]:
    """The instances below a directory."""
    with Client(urls) as etcd:
        return {node.key for node in etcd.get(directory, recursive=True, quorum=True).files()}


def _reads(load: Load) -> int:
    return sum(copy.reads for copy in load.copies())


def _leader(address: Address) -> str:
    return str(address.get_json("/v2/stats/self")["leaderInfo"]["leader"])


def _say(text: str) -> None:
    click.echo(text, err=True)


@click.command()
@click.option("--hosts", default=1000, show_default=True, help="The number of hosts.")
@click.option("--seconds", default=30, show_default=True, help="The length of the measurement without changes.")
def main(hosts: int, seconds: int) -> None:
    """Measure the service registry, and write the result to bench/results/."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # runs every `finally`, so no server is left running
    allow_open_files()
    DATA.mkdir(exist_ok=True)
    etcdpy = Product(ETCDPY, str(Path(sys.executable).with_name("etcdpy")))
    date = datetime.datetime.now().astimezone().isoformat(sep=" ", timespec="minutes")
    with tempfile.TemporaryDirectory(prefix="bench-", dir=DATA) as directory:
        try:
            with run(plan(etcdpy, Path(directory))) as cluster:
                result = Result(date, etcdpy.version(), describe(DATA), **measure(cluster, hosts, seconds))
        except BenchError as error:
            raise click.ClickException(str(error)) from error
    path = result_path("registry")
    path.with_suffix(".json").write_text(result.to_json())
    path.with_suffix(".md").write_text(result.to_markdown())
    click.echo(result.to_markdown())


if __name__ == "__main__":
    main()
