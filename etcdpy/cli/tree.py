"""`etcdpyctl tree`: shows a directory as a tree."""

from __future__ import annotations

import click

from etcdpy.cli.connecting import client_of, connects
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.client import Node

LONGEST_VALUE = 60


@click.command()
@click.argument("key", default="/")
@connects
def tree(target: Target, key: str) -> None:
    """Show a directory and everything in it."""
    with client_of(target) as etcd:
        top = etcd.get(key, recursive=True, sorted=True)
    click.echo(_styled(top, top.key))
    waiting = [(node, "", node is top.nodes[-1]) for node in reversed(top.nodes)]
    while waiting:
        node, indent, is_last = waiting.pop()
        click.echo(f"{indent}{'└── ' if is_last else '├── '}{_styled(node, node.key.rpartition('/')[2])}")
        below = indent + ("    " if is_last else "│   ")
        waiting += [(child, below, child is node.nodes[-1]) for child in reversed(node.nodes)]


def _styled(node: Node, name: str) -> str:
    """The line for a node. click removes its colours if the output is not a terminal."""
    lifetime = "" if node.ttl is None else click.style(f"  ({node.ttl} s)", fg="yellow")
    name = printable(name)
    if node.dir:
        return click.style(name, fg="blue", bold=True) + lifetime
    value = node.value or ""
    text = printable(value[:LONGEST_VALUE])
    if len(value) > LONGEST_VALUE:
        text = f"{text}… ({len(value)} characters)"
    return f"{name} = {text}{lifetime}"


def printable(text: str) -> str:
    """Escapes line breaks, and codes that would change the terminal."""
    return "".join(one if one.isprintable() else one.encode("unicode_escape").decode() for one in text)
