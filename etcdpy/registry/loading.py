"""Keeps a server's view of the registry up to date with the store: the zone of DNS, or the catalog."""

from __future__ import annotations

import asyncio
import logging
from collections import OrderedDict
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final, Protocol

from etcdpy.client.aio.client import AsyncClient
from etcdpy.client.errors import PermissionDenied
from etcdpy.client.flow import now
from etcdpy.client.values import Event, Node
from etcdpy.client.watching import REMOVALS
from etcdpy.registry.following import Following
from etcdpy.registry.maintenance import UNREADABLE, Marks

log = logging.getLogger(__name__)

TURN: Final = 10
"""After this number of entries, queries are answered again. Encoding one takes about 0.1 ms."""


class View(Protocol):
    is_complete: bool
    """Whether the first copy of the store has arrived."""

    def put(self, key: str, entry: Any) -> None:
        """Replaces what the view has for the key by a result of `Encode`. None removes it."""


class Encode(Protocol):
    def __call__(
        self, path: Sequence[str], value: str, *, key_ttl: int | None = None, maintenance: str | None = None
    ) -> Any:
        """Converts a file for a view. `path` has the parts of the key below the directory. `maintenance` is the reason
        why the instance is disabled."""


class Loader:
    """Loads the entries below some directories, and all later changes. For the directories in `maintained`, it also
    follows the marks of disabled instances."""

    def __init__(self, view: View, directories: Mapping[str, Encode], *, maintained: Collection[str] = ()) -> None:
        self._view = view
        self.directories = [Directory(path, encode) for path, encode in directories.items()]
        self.completed = asyncio.Event()
        self._maintained = [one for path, one in zip(directories, self.directories, strict=True) if path in maintained]
        self._without_marks = {*self._maintained}
        self._followings: list[Following] = []

    @property
    def age(self) -> float:
        """The time in seconds since the view was last known to be current. Infinite before the first copy."""
        times = [one.current_at for one in self._followings if not isinstance(one.error, UNREADABLE)]
        return now() - min(times) if times and all(times) else float("inf")

    def why_not_ready(self) -> str | None:
        """None after the first copy, also while the cluster is unreachable."""
        if self.completed.is_set():
            return None
        errors = [f": {one.error}" for one in self._followings if one.error]
        return f"the registry has not been read yet{errors[0] if errors else ''}"

    async def follow(self, etcd: AsyncClient) -> None:
        """Never ends. While the cluster is unreachable, the view stays as it is."""
        await asyncio.gather(
            *(self._follow(etcd, directory) for directory in self.directories),
            *(self._follow_marks(etcd, directory) for directory in self._maintained),
        )

    async def _follow(self, etcd: AsyncClient, directory: Directory) -> None:
        following = Following(etcd.session, directory.path, directory)
        self._followings.append(following)
        while True:
            if await _has_changed(etcd, following, directory.path):
                await self.load(directory)
            elif isinstance(following.error, PermissionDenied):
                directory.is_denied = True
                self._check_completeness()

    async def _follow_marks(self, etcd: AsyncClient, directory: Directory) -> None:
        marks = directory.marks
        following = Following(etcd.session, marks.directory, marks)
        self._followings.append(following)
        while True:
            if await _has_changed(etcd, following, marks.directory) or isinstance(following.error, UNREADABLE):
                await directory.load_into(self._view)
                self._without_marks.discard(directory)
                self._check_completeness()

    async def load(self, directory: Directory) -> None:
        """Puts the news of the directory into the view. Meanwhile, queries are answered."""
        await directory.load_into(self._view)
        directory.is_loaded = True
        self._check_completeness()

    def _check_completeness(self) -> None:
        """A directory that the user may not read doesn't count, unless it is the only one."""
        loaded = [one for one in self.directories if one.is_loaded]
        if loaded and not self._without_marks and all(one.is_loaded or one.is_denied for one in self.directories):
            self._view.is_complete = True
            self.completed.set()


async def _has_changed(etcd: AsyncClient, following: Following, path: str) -> bool:
    """Waits for the next change, and applies it. Logs the beginning and the end of a failure."""
    known = following.error
    if change := await etcd.run(following.next()):
        following.apply(change)
        if known:
            log.warning("following %s again", path)
    elif type(known) is not type(following.error):
        log.warning("can't follow %s, trying again: %s", path, following.error)
    return bool(change)


class Directory:
    """The files below a directory of the store, and the changes that the view doesn't have yet."""

    def __init__(self, path: str, encode: Encode) -> None:
        self.path = f"/{path.strip('/')}"
        self.encode = encode
        self.is_loaded = False
        self.is_denied = False
        """Whether the user has no permission to read it."""
        self.news: OrderedDict[str, str | None] = OrderedDict()
        """New values by key, or None for a deleted key. Unlike a `dict`, it finds its first item in constant time."""
        self.marks = Marks(self.path, self._mark_changed)
        self._values: dict[str, str] = {}
        self._ttls: dict[str, int | None] = {}
        """The TTL that each key had when its value was read."""

    def replace(self, key: str, node: Node | None) -> None:
        found = {file.key: file for file in node.files()} if node else {}
        below = f"{key.rstrip('/')}/"
        for old in [old for old in self._values if old not in found and (old == key or old.startswith(below))]:
            self._put(old, None)
        for file in [file for file in found.values() if self._values.get(file.key) != file.value]:
            self._put(file.key, file.value, file.ttl)

    def apply(self, event: Event) -> None:
        node = event.node
        if node.dir and event.action in REMOVALS:
            self.replace(node.key, None)
        else:
            self._put(node.key, None if event.action in REMOVALS else node.value, node.ttl)

    async def load_into(self, view: View) -> None:
        while self.news:
            for _ in range(min(TURN, len(self.news))):
                key, value = self.news.popitem(last=False)
                view.put(key, None if value is None else self._encoded(key, value))
            await asyncio.sleep(0)

    def _encoded(self, key: str, value: str) -> Any:
        path = key.removeprefix(self.path).strip("/").split("/")
        reason = self.marks.reason("/".join(path[:-1]), path[-1])
        return self.encode(path, value, key_ttl=self._ttls[key], maintenance=reason)

    def _mark_changed(self, name: str) -> None:
        below = f"{self.path.rstrip('/')}/{name}/"
        self.news.update((key, value) for key, value in self._values.items() if key.startswith(below))

    def _put(self, key: str, value: str | None, ttl: int | None = None) -> None:
        if key == self.path:  # instead of the directory, there may be a file
            return
        if value == self._values.get(key) and (value is None or (ttl is None) == (self._ttls[key] is None)):
            return
        self.news[key] = value
        if value is None:
            del self._values[key], self._ttls[key]
        else:
            self._values[key], self._ttls[key] = value, ttl
