"""Visits all keys below a directory, without making other clients wait."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from typing import Final

from etcdpy.v2.store.key_node import Directory, Node
from etcdpy.v2.store.store import Store

SLICE_SECONDS: Final = 0.002
"""After this time, other requests have their turn."""


async def keys_below(store: Store, path: str) -> AsyncIterator[tuple[str, Node]]:
    """The keys and nodes below a directory, without hidden ones. Keys that change in the meantime may be missing, or
    have their old value."""
    node: Node | None = store.root
    for name in filter(None, path.split("/")):
        node = node.children.get(name) if isinstance(node, Directory) else None
    waiting = [(path.rstrip("/"), node)]
    pause_at = time.monotonic() + SLICE_SECONDS
    while waiting:
        parent, node = waiting.pop()
        if not isinstance(node, Directory):
            continue
        for name, child in node.visible_children(in_order=False):
            key = f"{parent}/{name}"
            yield key, child
            if isinstance(child, Directory):
                waiting.append((key, child))
            if time.monotonic() > pause_at:
                await asyncio.sleep(0)
                pause_at = time.monotonic() + SLICE_SECONDS
