"""`etcdpyctl tree`: shows a directory as a tree."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from typing import TypeVar

import click

from etcdpy.cli import other_api
from etcdpy.cli.clients import client_of
from etcdpy.cli.connecting import connects
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.client import KeyNotFound, Node

LONGEST_VALUE = 60

One = TypeVar("One")


@click.command()
@click.argument("key", default="/")
@connects
def tree(target: Target, key: str) -> None:
    """Show a v2 directory as a tree. For v3 keys, use `etcdpyctl v3 tree`."""
    with client_of(target) as etcd:
        try:
            top = etcd.get(key, recursive=True, sorted=True)
        except KeyNotFound as error:
            click.ClickException(str(error)).show()
            other_api.tell_if_v3_has(target, key)
            sys.exit(1)
    draw(top, _styled(top, top.key), lambda node: node.nodes, lambda node: _styled(node, node.key.rpartition("/")[2]))
    if top.dir and not top.nodes:
        other_api.tell_if_v3_has(target, key)


def draw(top: One, first_line: str, children: Callable[[One], Sequence[One]], line: Callable[[One], str]) -> None:
    """Prints a tree. click removes its colours if the output is not a terminal."""

    def below(parent: One, indent: str) -> list[tuple[One, str, bool]]:
        return [(child, indent, not number) for number, child in enumerate(reversed(children(parent)))]

    click.echo(first_line)
    waiting = below(top, "")
    while waiting:
        node, indent, is_last = waiting.pop()
        click.echo(f"{indent}{'└── ' if is_last else '├── '}{line(node)}")
        waiting += below(node, indent + ("    " if is_last else "│   "))


def _styled(node: Node, name: str) -> str:
    lifetime = "" if node.ttl is None else as_lifetime(f"{node.ttl} s")
    if node.dir:
        return as_directory(printable(name)) + lifetime
    return f"{printable(name)} = {shortened(node.value or '')}{lifetime}"


def as_directory(name: str) -> str:
    return click.style(name, fg="blue", bold=True)


def as_lifetime(text: str) -> str:
    return click.style(f"  ({text})", fg="yellow")


def shortened(value: str) -> str:
    text = printable(value[:LONGEST_VALUE])
    return f"{text}… ({len(value)} characters)" if len(value) > LONGEST_VALUE else text


def printable(text: str) -> str:
    """Escapes line breaks, and codes that would change the terminal."""
    return "".join(one if one.isprintable() else one.encode("unicode_escape").decode() for one in text)
