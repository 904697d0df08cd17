"""Keeps the zone up to date with the store."""

from __future__ import annotations

import asyncio
import logging
from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence
from typing import Final, TypeAlias

from etcdpy.client.aio.client import AsyncClient
from etcdpy.client.errors import PermissionDenied
from etcdpy.client.values import Event, Node
from etcdpy.client.watching import REMOVALS
from etcdpy.registry.dns.zone import Entry, Zone
from etcdpy.registry.following import Following

log = logging.getLogger(__name__)

TURN: Final = 10
"""After this number of entries, queries are answered again. Encoding one takes about 0.1 ms."""

Encode: TypeAlias = Callable[[Sequence[str], str], Entry]
"""Converts a file to names with records. Its arguments are the parts of the key below the directory, and the value."""


class Loader:
    """Loads the entries below some directories, and all later changes."""

    def __init__(self, zone: Zone, directories: Mapping[str, Encode]) -> None:
        self._zone = zone
        self.directories = [Directory(path, encode) for path, encode in directories.items()]
        self.completed = asyncio.Event()

    async def follow(self, etcd: AsyncClient) -> None:
        """Never ends. While the cluster is unreachable, the zone stays as it is."""
        await asyncio.gather(*(self._follow(etcd, directory) for directory in self.directories))

    async def _follow(self, etcd: AsyncClient, directory: Directory) -> None:
        following = Following(etcd.session, directory.path, directory)
        while True:
            known = following.error
            if change := await etcd.run(following.next()):
                following.apply(change)
                await self.load(directory)
                if known:
                    log.warning("following %s again", directory.path)
            elif known is None:
                log.warning("can't follow %s, trying again: %s", directory.path, following.error)
            if isinstance(following.error, PermissionDenied):
                directory.is_denied = True
                self._check_completeness()

    async def load(self, directory: Directory) -> None:
        """Puts the news of the directory into the zone. Meanwhile, queries are answered."""
        while directory.news:
            for _ in range(min(TURN, len(directory.news))):
                key, value = directory.news.popitem(last=False)
                path = key.removeprefix(directory.path).strip("/").split("/")
                self._zone.put(key, {} if value is None else directory.encode(path, value))
            await asyncio.sleep(0)
        directory.is_loaded = True
        self._check_completeness()

    def _check_completeness(self) -> None:
        """A directory that the user may not read doesn't count, unless it is the only one."""
        loaded = [one for one in self.directories if one.is_loaded]
        if loaded and all(one.is_loaded or one.is_denied for one in self.directories):
            self._zone.is_complete = True
            self.completed.set()


class Directory:
    """The files below a directory of the store, and the changes that the zone doesn't have yet."""

    def __init__(self, path: str, encode: Encode) -> None:
        self.path = f"/{path.strip('/')}"
        self.encode = encode
        self.is_loaded = False
        self.is_denied = False
        """Whether the user has no permission to read it."""
        self.news: OrderedDict[str, str | None] = OrderedDict()
        """New values by key, or None for a deleted key. Unlike a `dict`, it finds its first item in constant time."""
        self._values: dict[str, str] = {}

    def replace(self, key: str, node: Node | None) -> None:
        found = {file.key: file.value for file in node.files()} if node else {}
        below = f"{key.rstrip('/')}/"
        for old in [old for old in self._values if old not in found and (old == key or old.startswith(below))]:
            self._put(old, None)
        for new, value in [new for new in found.items() if self._values.get(new[0]) != new[1]]:
            self._put(new, value)

    def apply(self, event: Event) -> None:
        node = event.node
        if node.dir and event.action in REMOVALS:
            self.replace(node.key, None)
        else:
            self._put(node.key, None if event.action in REMOVALS else node.value)

    def _put(self, key: str, value: str | None) -> None:
        if value == self._values.get(key) or key == self.path:  # instead of the directory, there may be a file
            return
        self.news[key] = value
        if value is None:
            del self._values[key]
        else:
            self._values[key] = value
