"""`etcdpyctl export` and `etcdpyctl import`: keys as text, one JSON object per line.

Each line has a key with its `value`, or `"dir": true`, and its `createdIndex` and `modifiedIndex`. A key that expires
also has its `ttl` in seconds. All lines show the state of the same moment. Directories come before their contents."""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Callable
from typing import IO, Any

import click

from etcdpy.cli.connecting import async_client_of, client_of, connects
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.client import Node
from etcdpy.client.flow import now
from etcdpy.mirror.changes import Change, Write
from etcdpy.mirror.tree import entry_of, walk
from etcdpy.mirror.writing import for_each, make, stages


@click.command("export")
@click.argument("key", default="/")
@click.option(
    "-o", "--output", type=click.File("w", lazy=True), default="-", help="The file. By default, write to stdout."
)
@connects
def export_(target: Target, key: str, output: IO[str]) -> None:
    """Write KEY and everything below it to a file, one JSON object per line.

    Hidden keys, which begin with '_', are included only if KEY is such a key.
    """
    with client_of(target) as etcd:
        node = etcd.get(key, recursive=True, sorted=True, quorum=True)
    for one in walk(node):
        if one.key != "/":
            content: dict[str, Any] = {"dir": True} if one.dir else {"value": one.value}
            lifetime = {} if one.ttl is None else {"ttl": one.ttl}
            indexes = {"createdIndex": one.created_index, "modifiedIndex": one.modified_index}
            output.write(json.dumps({"key": one.key, **content, **lifetime, **indexes}, ensure_ascii=False) + "\n")


@click.command("import")
@click.argument("file", type=click.File("r"), default="-")
@connects
def import_(target: Target, file: IO[str]) -> None:
    """Write the keys from an exported file to the cluster.

    Existing keys get the exported value. Keys that are not in the file stay unchanged. All TTLs start again when the
    import begins.
    """
    nodes = [_parse(number, line) for number, line in enumerate(file, 1) if line.strip()]
    with click.progressbar(length=len(nodes), label="Keys", file=sys.stderr, hidden=not sys.stderr.isatty()) as bar:
        asyncio.run(_write(target, nodes, bar.update))
    click.echo(f"Imported {len(nodes)} keys")


async def _write(target: Target, nodes: list[Node], progress: Callable[[int], None]) -> None:
    async with async_client_of(target) as etcd:

        async def write(change: Change) -> None:
            await etcd.run(make(etcd.session, change))
            progress(1)

        for stage in stages(Write(node.key, entry_of(node, now())) for node in nodes):
            await for_each(stage, write)


def _parse(number: int, line: str) -> Node:
    """Raises ValueError with the number of an invalid line."""
    try:
        node = json.loads(line)
        key, value, is_directory, ttl = node["key"], node.get("value"), node.get("dir") is True, node.get("ttl")
        if isinstance(key, str) and (is_directory or isinstance(value, str)):
            return Node(key, value, is_directory, ttl=None if ttl is None else max(ttl, 1))
    except (ValueError, TypeError, KeyError):
        pass
    raise ValueError(f"line {number} is not an exported key: {line.strip()[:80]}")
