"""The page of the metrics.

A member computes the names of some metrics, so this module starts one, and reads its `/metrics`. The other programs
would need Docker or a cluster, but each of their metrics is a call of `Metric` with constants. So it reads that call.
"""

from __future__ import annotations

import ast
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

import aiohttp
import uvloop

from cluster.storage.data_dir import DataDir
from docs.tools import absent_metrics, markdown
from etcdpy.base.golang.url import Url
from etcdpy.server.config.config import Config
from etcdpy.server.member.server import open_server
from etcdpy.server.monitoring.scrapes import Scrapes
from etcdpy.testing.ports import reserved_ports

SOURCE = Path(__file__).parents[2] / "etcdpy"
INTRODUCTION = """\
A member serves its metrics at `/metrics`, on its client URLs and on `--listen-metrics-urls`. The other programs serve
theirs with `--metrics-listen`. [Monitoring](../run/monitoring.md) shows how to scrape them, and what to do about
each alert. A name that begins with `etcd_` or `grpc_` has the same meaning as in etcd, and
[the last section](#metrics-of-etcd-that-are-missing) lists those that only etcd has."""
OF_MEMBER = {
    "etcd_server_ etcd_debugging_server_alarms": "Raft and requests",
    "grpc_": "calls of the v3 API",
    "etcd_http_": "requests of the v2 API",
    "etcd_debugging_store_": "the store of v2",
    "etcd_disk_ etcd_snap_ etcd_debugging_snap_": "the disk",
    "etcd_mvcc_ etcd_debugging_": "the store of v3, and leases",
    "etcd_network_ etcd_cluster_": "the network and the cluster",
    "etcdpy_": "metrics that etcd doesn't have",
}
OF_PROGRAMS = {
    "etcdpy_registrar_": "The registrar",
    "etcdpy_dns_": "The DNS server",
    "etcdpy_catalog_": "The catalog",
    "etcdpy_agent_": "The agent, beside those of the three above",
    "etcdpy_backup_": "The continuous backup",
}
"""For each heading, the prefixes of its metrics. The first match counts."""
OF_LIBRARY = ("process_", "python_")
PROCESS = """\
The Prometheus client library adds these on Linux. A member also has `python_gc_collections_total`,
`python_gc_objects_collected_total` and `python_gc_objects_uncollectable_total`, for each `generation` of Python's
garbage collector.

| metric | meaning |
|---|---|
| `process_cpu_seconds_total` | CPU time, in user mode and in the kernel |
| `process_resident_memory_bytes`, `process_virtual_memory_bytes` | memory in RAM, and the size of the address space |
| `process_open_fds`, `process_max_fds` | open file descriptors, and their limit |
| `process_start_time_seconds` | when the process started, since the Unix epoch |"""


class Described(NamedTuple):
    name: str
    type: str
    help: str
    labels: tuple[str, ...] = ()


def page() -> str:
    with tempfile.TemporaryDirectory() as directory, reserved_ports(2) as ports:
        of_member = uvloop.run(_of_member(directory, *ports))
    blocks = [*_sections(of_member, OF_MEMBER, "A member: "), *_sections(list(_of_programs()), OF_PROGRAMS)]
    return markdown.page("Metrics", [INTRODUCTION, *blocks, "## Each process", PROCESS, *absent_metrics.section()])


def _sections(metrics: list[Described], headings: dict[str, str], before: str = "") -> Iterator[str]:
    left = set(metrics)
    for prefixes, heading in headings.items():
        yield f"## {before}{heading}"
        for metric in sorted(one for one in left if one.name.startswith(tuple(prefixes.split()))):
            left.remove(metric)
            labels = f" Labels: {', '.join(f'`{label}`' for label in metric.labels)}." if metric.labels else ""
            yield f"### `{metric.name}`\n\n{markdown.line(metric.help)} Type: {metric.type}.{labels}"
    if left:
        raise ValueError(f"{__file__} has no heading for {sorted(one.name for one in left)}")


async def _of_member(directory: str, client_port: int, peer_port: int) -> list[Described]:
    client, peer = (Url("http", "127.0.0.1", port) for port in (client_port, peer_port))
    config = Config(
        data_dir=directory,
        listen_client_urls=(client,),
        advertise_client_urls=(client,),
        listen_peer_urls=(peer,),
        initial_advertise_peer_urls=(peer,),
        initial_cluster={"default": (str(peer),)},
    )
    files = DataDir.open(directory, None)
    with patch("etcdpy.server.member.ports.Scrapes", wraps=Scrapes) as scrapes:
        server = await open_server(config, files)
        try:
            await server.start()
            async with aiohttp.ClientSession() as session, session.get(f"{client}/metrics") as response:
                text = await response.text()
            # `/metrics` shows no labels of a metric without samples, and the library has no public name for them.
            families = [family for collector in scrapes.call_args.args for family in collector.collect()]
            labels = {family.name.removesuffix("_total"): family._labelnames for family in families}
        finally:
            await server.stop()
            files.close()
    return [
        Described(name, kind, help, labels[name.removesuffix("_total")])
        for name, help, kind in re.findall(r"^# HELP (\S+) (.*)\n# TYPE \1 (\w+)$", text, re.MULTILINE)
        if not name.startswith(OF_LIBRARY)
    ]


def _of_programs() -> Iterator[Described]:
    ((copy_suffix, copy_help),) = re.findall(
        r'Metric\(f"\{prefix\}(\w+)", "(.+?)"', (SOURCE / "registry/monitoring.py").read_text(encoding="utf-8")
    )
    for file in SOURCE.rglob("*.py"):
        text = file.read_text(encoding="utf-8")
        if "from etcdpy.registry.monitoring import" not in text:
            continue
        for node in ast.walk(ast.parse(text)):
            match node:
                case ast.Call(func=ast.Name("Metric"), args=[first, second, *_]):
                    name, help = ast.literal_eval(first), ast.literal_eval(second)
                    yield Described(name, "counter" if name.endswith("_total") else "gauge", help)
                case ast.Call(func=ast.Name("copy_metrics"), args=[prefix, *_]):
                    yield Described(ast.literal_eval(prefix) + copy_suffix, "gauge", copy_help)
