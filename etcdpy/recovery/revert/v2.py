"""The requests of a v2 revert. v2 has no transactions, so each change is a request, and many run at the same time.

A file is guarded by `prevIndex` or `prevExist`. v2 has no condition for an existing directory, so that is read just
before its write. No deletion is recursive: it would take along hidden keys, and those that are newer than the preview.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from email.utils import parsedate_to_datetime
from itertools import groupby
from typing import Final

from etcdpy.client import (
    AsyncClient,
    CompareFailed,
    DirectoryNotEmpty,
    InvalidRequest,
    KeyExists,
    KeyNotFound,
    Node,
    NotADirectory,
    NotAFile,
    Unavailable,
    UnknownOutcome,
    keys,
)
from etcdpy.client.flow import Flow
from etcdpy.client.schemes import VERSION
from etcdpy.mirror.tree import IN_ORDER_KEY, READ_SECONDS, parents, walk
from etcdpy.mirror.writing import for_each
from etcdpy.recovery.revert.outcome import ATTEMPTS, CHANGED, Outcome
from etcdpy.recovery.revert.plan import DIRECTORY_HAS_EXPIRED, TTL_HAS_RUN_OUT, Change, Entry, parent_of, same_entry

NOT_EMPTY: Final = "the directory still has keys: hidden ones, or ones that were changed since the preview"
TTL_ERROR_SECONDS: Final = 2.0
"""A TTL is rounded up to whole seconds, and the next request takes time, too."""


async def read(etcd: AsyncClient, root: str, known: Mapping[str, Entry | None]) -> dict[str, Entry]:
    """The nodes at and below `root`. A listing leaves out hidden keys, so this asks for each of them that is `known`.
    Other hidden keys can't be found."""
    found: dict[str, Entry] = {}

    async def read_tree(top: str) -> None:
        old = known.get(top)
        node = await _get(etcd, top) if old is not None and not old.is_directory else None  # needs fewer rights
        if node is None or node.dir:
            node = await _get(etcd, _as_directory(top), recursive=True)
        found.update((one.key, _entry(one)) for one in (walk(node) if node else ()) if one.key != "/")

    await read_tree(root)
    await for_each((key for key in known if key != root and key.rpartition("/")[2].startswith("_")), read_tree)
    return found


async def clock_lead(etcd: AsyncClient, present: Mapping[str, Entry]) -> float:
    """The seconds by which this machine's clock is ahead of the cluster's, in which a backup has its expirations. A key
    with a TTL shows that clock. Without one, a member's wall clock is the nearest to it. Both have whole seconds."""
    expiring = {key: entry.expires for key, entry in present.items() if entry.expires is not None}
    last = max(expiring, key=expiring.__getitem__, default=None)
    node = None if last is None else await _get(etcd, _path(Change(last, present[last], None)))
    if node is not None and node.expiration is not None and node.ttl:
        earliest = node.expiration.timestamp() - node.ttl
    elif date := (await etcd.run(etcd.session.ask(VERSION))).headers.get(b"date"):
        earliest = parsedate_to_datetime(date.decode()).timestamp()
    else:
        return 0
    now = time.time()
    return now - min(max(now, earliest), earliest + TTL_ERROR_SECONDS)


class Writer:
    def __init__(self, etcd: AsyncClient, present: Mapping[str, Entry], outcome: Outcome) -> None:
        self._etcd = etcd
        self._outcome = outcome
        self._expiring = {key: one.expires for key, one in present.items() if one.is_directory and one.expires}
        """The directories with a TTL, and their ends."""

    async def write(self, changes: Iterable[Change[Entry]]) -> None:
        """Raises EtcdError if the cluster stays unavailable, or refuses writes as such."""
        for _, stage in groupby(sorted(changes, key=_stage), key=_stage):
            await for_each(_sequences(stage), self._write_in_order)

    async def _write_in_order(self, changes: list[Change[Entry]]) -> None:
        for change in changes:
            try:
                await self._write(change)
            except DirectoryNotEmpty:
                self._outcome.fail(change.key, NOT_EMPTY)
            except NotADirectory:
                self._outcome.fail(change.key, "a key above it is a file")
            except InvalidRequest as refusal:
                self._outcome.fail(change.key, f"the cluster has refused it ({refusal})")

    async def _write(self, change: Change[Entry]) -> None:
        is_in_doubt = change.present is not None and change.present.is_directory
        if change.wanted is not None and change.wanted.is_directory and change.wanted.expires:
            self._expiring[change.key] = change.wanted.expires
        for attempts_left in reversed(range(ATTEMPTS)):
            try:
                if not (is_in_doubt and await self._settle_if_changed(change)):
                    await self._attempt(change)
                return
            except (CompareFailed, KeyExists, KeyNotFound, NotAFile):
                pass
            except (Unavailable, UnknownOutcome):
                if not attempts_left:
                    raise
            is_in_doubt = True
        self._outcome.fail(change.key, CHANGED)

    async def _settle_if_changed(self, change: Change[Entry]) -> bool:
        """A key that is as wanted counts as done: an earlier attempt has written it, or its TTL has deleted it."""
        node = await _get(self._etcd, _path(change))
        found = None if node is None else _entry(node)
        if same_entry(found, change.wanted):
            self._outcome.succeed()
        elif _version(found) != _version(change.present):
            self._outcome.fail(change.key, CHANGED)
        else:
            return False
        return True

    async def _attempt(self, change: Change[Entry]) -> None:
        if change.wanted is not None and change.wanted.has_expired(time.time()):
            self._outcome.leave_out(change.key, TTL_HAS_RUN_OUT)
        elif change.present is None and await self._has_lost_its_directory(change.key):
            self._outcome.leave_out(change.key, DIRECTORY_HAS_EXPIRED)
        else:
            await self._etcd.run(self._request(change))
            self._outcome.succeed()

    async def _has_lost_its_directory(self, key: str) -> bool:
        """A write would create an expired directory again, without a TTL. One that still exists was refreshed."""
        for parent in parents(key):
            if parent in self._expiring and self._expiring[parent] < time.time() + TTL_ERROR_SECONDS:
                node = await _get(self._etcd, _as_directory(parent))
                if node is None:
                    return True
                self._expiring[parent] = _entry(node).expires or float("inf")
        return False

    def _request(self, change: Change[Entry]) -> Flow[object]:
        _, present, wanted = change
        if present is None:
            guard = {"prevExist": "false"}
        elif present.is_directory:
            guard = {} if wanted is None else {"prevExist": "true"}
        else:
            guard = {"prevIndex": str(present.modified_index)}
        parameters = guard | keys.flags(dir=_is_directory(change))
        if wanted is None:
            return keys.delete(self._etcd.session, _path(change), None, **parameters)
        ttl = None if wanted.expires is None else max(round(wanted.expires - time.time()), 1)
        return keys.put(self._etcd.session, _path(change), wanted.value or "", ttl, None, **parameters)


def _stage(change: Change[Entry]) -> tuple[int, int]:
    """Deletions make way, and empty a directory before they remove it. Then directories come from the top down, because
    a key that came first would create them without their TTL."""
    depth = change.key.count("/")
    if change.wanted is None:
        return (1, -depth) if _is_directory(change) else (0, 0)
    return (2, depth) if _is_directory(change) else (3, 0)


def _sequences(changes: Iterable[Change[Entry]]) -> Iterator[list[Change[Entry]]]:
    """Queues and locks are ordered by `createdIndex`, so the in-order keys of a directory are created one by one."""
    queues: defaultdict[str, list[Change[Entry]]] = defaultdict(list)
    for change in changes:
        if change.present is None and IN_ORDER_KEY.search(change.key):
            queues[parent_of(change.key)].append(change)
        else:
            yield [change]
    yield from queues.values()


async def _get(etcd: AsyncClient, path: str, *, recursive: bool = False) -> Node | None:
    timeout = max(READ_SECONDS, etcd.session.timeout) if recursive else None
    try:
        return await etcd.run(keys.get(etcd.session, path, recursive=recursive, quorum=True, timeout=timeout))
    except (KeyNotFound, NotADirectory):
        return None


def _entry(node: Node) -> Entry:
    expires = None if node.ttl is None else time.time() + node.ttl
    return Entry(None if node.dir else node.value or "", expires, node.created_index, node.modified_index)


def _version(entry: Entry | None) -> tuple[int, bool] | None:
    """A directory keeps its index when its TTL changes."""
    return None if entry is None else (entry.modified_index, entry.expires is None)


def _is_directory(change: Change[Entry]) -> bool:
    return any(entry is not None and entry.is_directory for entry in (change.present, change.wanted))


def _path(change: Change[Entry]) -> str:
    return _as_directory(change.key) if _is_directory(change) else change.key


def _as_directory(key: str) -> str:
    """The permission `/app/*` covers `/app/`, but not `/app`."""
    return key.rstrip("/") + "/"
