"""Visits all keys below a directory, without making other clients wait."""

from __future__ import annotations

from collections.abc import AsyncIterator

from etcdpy.v2.store.key_node import Directory, Node
from etcdpy.v2.store.store import Store
from etcdpy.web.pacing import Pacing


def node_at(store: Store, path: str) -> Node | None:
    node: Node | None = store.root
    for name in filter(None, path.split("/")):
        node = node.children.get(name) if isinstance(node, Directory) else None
    return node


async def keys_below(store: Store, path: str) -> AsyncIterator[tuple[str, Node]]:
    """The keys and nodes below a directory, without hidden ones. Keys that change in the meantime may be missing, or
    have their old value."""
    waiting = [(path.rstrip("/"), node_at(store, path))]
    pacing = Pacing()
    while waiting:
        parent, node = waiting.pop()
        if not isinstance(node, Directory):
            continue
        for name, child in node.visible_children(in_order=False):
            key = f"{parent}/{name}"
            yield key, child
            if isinstance(child, Directory):
                waiting.append((key, child))
            if pacing.is_due:
                await pacing.pause()
