"""Searches keys and values, also among hundreds of thousands, and answers with the first ones that it finds."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from etcdpy.v2.store.key_node import File
from etcdpy.v2.store.store import Store
from etcdpy.web.keys import keys_below

MAX_FOUND: Final = 500
SHOWN_CHARACTERS: Final = 300
"""Longer values are cut."""


async def search(store: Store, path: str, text: str, may_read: Callable[[str], bool]) -> Mapping[str, Any]:
    """The keys below `path` that have `text` in their name or value, in any case. A text with a slash is compared with
    the whole key. `is_cut` says that there are more."""
    text = text.lower()
    found: list[Mapping[str, Any]] = []
    async for key, node in keys_below(store, path):
        name = key if "/" in text else key.rpartition("/")[2]
        matches = text in name.lower() or (isinstance(node, File) and text in node.value.lower())
        if matches and may_read(key if isinstance(node, File) else f"{key}/"):
            if len(found) == MAX_FOUND:
                return {"nodes": _sorted(found), "is_cut": True}
            content = {"value": node.value[:SHOWN_CHARACTERS]} if isinstance(node, File) else {"dir": True}
            found.append({"key": key, **content, "modifiedIndex": node.modified_index})  # as in `/v2/keys`
    return {"nodes": _sorted(found), "is_cut": False}


def _sorted(found: list[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    return sorted(found, key=lambda node: str(node["key"]))
