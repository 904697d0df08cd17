"""A part of the store as a flat dictionary, which is easy to compare."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple, TypeAlias

from etcdpy.client import KeyNotFound, Node
from etcdpy.client.flow import Flow, now
from etcdpy.client.keys import get
from etcdpy.client.session import Session

IN_ORDER_KEY = re.compile(r"/[0-9]{20}\Z")
"""The server names such a key after its index. Queues and locks consist of them."""

READ_SECONDS = 60.0
"""The time for a whole tree. With a million keys, the answer has 200 MB."""


class Entry(NamedTuple):
    """The content of a key. `value` is None for a directory. `ends` is the time at which the key expires, as `now` of
    `etcdpy.client.flow` counts it."""

    value: str | None
    ends: float | None = None
    modified: int = 0
    """The index of the last change."""
    place: int = 0
    """For an in-order key, the index of its creation, which is its place in a queue. Otherwise 0."""


Tree: TypeAlias = dict[str, Entry]
"""Directories come before their contents. `/` itself is not in it."""


class Reading(NamedTuple):
    """A tree at one moment. `store_index` is the store's index at that time."""

    tree: Tree
    store_index: int


def read(session: Session, root: str, seconds: float = READ_SECONDS) -> Flow[Reading]:
    """The keys at and below `root`, except for hidden ones. It is an empty tree if there is no such key."""
    try:
        node = yield from get(session, root, recursive=True, quorum=True, timeout=seconds)
    except KeyNotFound as missing:
        return Reading({}, missing.index)
    return Reading(tree_of(node, now()), node.index)


def tree_of(node: Node | None, time: float) -> Tree:
    """`time` is the time at which the node was read."""
    return {} if node is None else {one.key: entry_of(one, time) for one in walk(node) if one.key != "/"}


def entry_of(node: Node, time: float) -> Entry:
    value = None if node.dir else node.value or ""
    in_order = None if node.dir else IN_ORDER_KEY.search(node.key)
    place = node.created_index or int(in_order[0][1:]) if in_order else 0
    return Entry(value, None if node.ttl is None else time + node.ttl, node.modified_index, place)


def walk(top: Node) -> Iterator[Node]:
    """The node and everything in it. Directories come before their contents."""
    waiting = [top]
    while waiting:
        node = waiting.pop()
        yield node
        waiting += reversed(node.nodes)


def parents(key: str) -> Iterator[str]:
    """The directories above a key, except for `/`. The nearest is the first."""
    while key := key.rpartition("/")[0]:
        yield key


def is_within(key: str, directory: str) -> bool:
    """Whether the key is the directory itself or anything in it."""
    return directory == "/" or key == directory or key.startswith(f"{directory}/")


def is_listed(key: str, root: str) -> bool:
    """Whether a listing of `root` shows the key. It leaves out names that begin with '_'."""
    return is_within(key, root) and "/_" not in key[len(root.rstrip("/")) :]
