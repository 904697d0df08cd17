"""`etcdpyctl v3 tree`. v3 has no directories, so the tree comes from the slashes in the keys."""

from __future__ import annotations

import os
from dataclasses import dataclass, field

import click

from etcdpy.cli import other_api
from etcdpy.cli.clients import v3_client_of
from etcdpy.cli.etcdctl.connection import Target
from etcdpy.cli.tree import as_directory, as_lifetime, draw, printable, shortened
from etcdpy.cli.v3.flags import GoCommand, connects_v3
from etcdpy.client.v3 import Item


@dataclass(slots=True)
class _Branch:
    """A key can have both a value and children."""

    name: str
    value: str = ""
    children: dict[str, _Branch] = field(default_factory=dict)

    def line(self) -> str:
        name = printable(self.name) or '""'
        return (as_directory(name) if self.children else name) + self.value


@click.command(cls=GoCommand)
@click.argument("prefix", default="")
@connects_v3
def tree(target: Target, prefix: str) -> None:
    """Show all keys that begin with PREFIX as a tree, split at their slashes."""
    root = _Branch("")
    stem = _text(os.fsencode(prefix.removesuffix("/")))
    with v3_client_of(target) as etcd:
        for item in etcd.scan(os.fsencode(prefix)):
            key = _text(item.key.encode(errors="surrogateescape"))
            top, *names = key[len(stem) :].split("/")
            branch = root
            for name in (key[: len(stem)] + top or "/", *names):
                branch = branch.children.setdefault(name, _Branch(name))
            branch.value = _value(item)
    for branch in root.children.values():
        draw(branch, branch.line(), lambda one: [*one.children.values()], _Branch.line)
    if not root.children:
        other_api.tell_if_v2_has(target, prefix)


def _text(data: bytes) -> str:
    return data.decode(errors="backslashreplace")


def _value(item: Item) -> str:
    try:
        value = shortened(item.value.decode())
    except UnicodeDecodeError:
        value = f"({len(item.value)} bytes)"
    return f" = {value}{as_lifetime(f'lease {item.lease:x}') if item.lease else ''}"
