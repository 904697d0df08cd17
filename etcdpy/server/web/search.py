"""Searches keys and values, also among hundreds of thousands, and answers with the first ones that it finds."""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping
from typing import Any, Final

from etcdpy.server.v2.store.store import Store
from etcdpy.server.web.keys import keys_below

MAX_FOUND: Final = 500
SHOWN_CHARACTERS: Final = 300
"""Longer values are cut."""


def search(store: Store, path: str, text: str, may_read: Callable[[str], bool]) -> Generator[None, None, object]:
    """The keys below `path` that have `text` in their name or value, in any case. A text with a slash is compared with
    the whole key. `is_cut` says that there are more."""
    text = text.lower()
    found: list[Mapping[str, Any]] = []
    for node in keys_below(store, path):
        yield None
        if node is None:
            continue
        key, value = node.key, node.value
        name = key if "/" in text else key.rpartition("/")[2]
        matches = text in name.lower() or (value is not None and text in value.lower())
        if matches and may_read(f"{key}/" if node.dir else key):
            if len(found) == MAX_FOUND:
                return {"nodes": _sorted(found), "is_cut": True}
            content = {"dir": True} if value is None else {"value": value[:SHOWN_CHARACTERS]}
            found.append({"key": key, **content, "modifiedIndex": node.modified_index})  # as in `/v2/keys`
    return {"nodes": _sorted(found), "is_cut": False}


def _sorted(found: list[Mapping[str, Any]]) -> list[Mapping[str, Any]]:
    return sorted(found, key=lambda node: str(node["key"]))
