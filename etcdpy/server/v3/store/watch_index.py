"""Finds the watchers that may want a key, without visiting the others.

A watcher is filed under its key, or under the prefix that all keys of its range have. So a change costs one lookup for
each length of these prefixes, even if thousands of ranges are watched.
"""

from __future__ import annotations

from typing import TypeAlias

from etcdpy.server.v3.commands import OPEN_END
from etcdpy.server.v3.store.watcher import Watcher

Group: TypeAlias = dict[Watcher, None]  # used as an ordered set


class WatchIndex:
    def __init__(self) -> None:
        self._keys: dict[bytes, Group] = {}
        self._prefixes: dict[int, dict[bytes, Group]] = {}  # by their length

    def add(self, watcher: Watcher) -> None:
        groups, name = self._place(watcher)
        groups.setdefault(name, {})[watcher] = None

    def remove(self, watcher: Watcher) -> None:
        groups, name = self._place(watcher)
        del groups[name][watcher]
        if not groups[name]:
            del groups[name]
        if watcher.end and not groups:
            del self._prefixes[len(name)]

    def groups(self, key: bytes) -> list[Group]:
        """They contain all watchers of this key, and maybe others."""
        group = self._keys.get(key)
        found = [] if group is None else [group]
        for length, prefixes in self._prefixes.items():
            if length <= len(key) and (group := prefixes.get(key[:length])) is not None:
                found.append(group)
        return found

    def _place(self, watcher: Watcher) -> tuple[dict[bytes, Group], bytes]:
        if not watcher.end:
            return self._keys, watcher.key
        prefix = _prefix_of_range(watcher.key, watcher.end)
        return self._prefixes.setdefault(len(prefix), {}), prefix


def _prefix_of_range(key: bytes, end: bytes) -> bytes:
    """A prefix of all keys in a range."""
    if end == OPEN_END:
        return b""
    length = 0
    while length < min(len(key), len(end)) and key[length] == end[length]:
        length += 1
    is_next = length < len(key) and len(end) == length + 1 and end[length] == key[length] + 1  # as from `a/` to `a0`
    return key[: length + 1] if is_next else key[:length]
