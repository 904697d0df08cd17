"""Makes changes at the destination. `etcdpyctl import` uses this, too."""

from __future__ import annotations

import asyncio
import math
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import suppress
from itertools import groupby
from typing import Final, TypeVar

from etcdpy.client import CompareFailed, KeyExists, KeyNotFound, NotADirectory, NotAFile, UnknownOutcome, keys
from etcdpy.client.flow import Flow, now
from etcdpy.client.session import Session
from etcdpy.mirror.changes import Change, Remove, Renew, Write, lasts_as_long
from etcdpy.mirror.tree import Entry, read

AT_ONCE: Final = 64
"""The number of changes that are made at the same time."""

T = TypeVar("T")


def make(session: Session, change: Change, known_index: int | None = None) -> Flow[int]:
    """Makes one change. Making it twice does no harm. Returns its index, or 0 if there was nothing to do.

    With `known_index`, a key that has changed since this index stays as it is. This is not possible for directories and
    for `Write`."""
    match change:
        case Remove(key):
            return (yield from _remove(session, key, known_index))
        case Write(key, Entry(value=None) as entry) | Renew(key, Entry(value=None) as entry):
            return (yield from _make_directory(session, key, _ttl(entry)))
        case Write(key, entry) if entry.place:
            return (yield from _write_in_place(session, key, entry))
        case Write(key, entry):
            return (yield from keys.put(session, key, entry.value or "", _ttl(entry))).index
        case Renew(key, entry):
            return (yield from _renew(session, key, entry, known_index))


def make_again(session: Session, change: Change, known_index: int | None) -> Flow[int]:
    """Like `make`, after an attempt whose answer was lost. That attempt may have renewed the key. Then the key has
    changed since `known_index`, but it has the wanted value and time, and the result is the index of that renewal."""
    index = yield from make(session, change, known_index)
    if index or not isinstance(change, Renew):
        return index
    found = (yield from read(session, change.key)).tree.get(change.key)
    return found.modified if found and found.value == change.entry.value and lasts_as_long(found, change.entry) else 0


async def for_each(items: Iterable[T], work: Callable[[T], Awaitable[None]], at_once: int = AT_ONCE) -> None:
    """Does the work for several items at the same time. The first exception ends it."""
    waiting = iter(items)

    async def worker() -> None:
        for item in waiting:
            await work(item)

    workers = [asyncio.create_task(worker()) for _ in range(at_once)]
    try:
        await asyncio.gather(*workers)
    finally:
        for one in workers:
            one.cancel()


async def make_all(changes: Iterable[Change], work: Callable[[Change], Awaitable[None]]) -> None:
    """Does the work for many changes at the same time, but for the in-order keys of a directory one after the other."""

    async def in_turn(lane: list[Change]) -> None:
        for change in lane:
            await work(change)

    for stage in stages(changes):
        queues: defaultdict[str, list[Change]] = defaultdict(list)
        for change in sorted(filter(place_of, stage), key=place_of):
            queues[change.key.rpartition("/")[0]].append(change)
        await for_each([*queues.values(), *([change] for change in stage if not place_of(change))], in_turn)


def place_of(change: Change) -> int:
    """0, unless the change writes an in-order key."""
    return change.entry.place if isinstance(change, Write) else 0


def stages(changes: Iterable[Change]) -> Iterator[list[Change]]:
    """Each list of changes must be complete before the next one begins."""
    return ([*stage] for _, stage in groupby(sorted(changes, key=_stage), key=_stage))


def _stage(change: Change) -> float:
    """First the removals, then the directories from the top down, then the files. A key that arrived before its
    directory would make that directory without a TTL, and etcd 3.5 can't add one later."""
    if isinstance(change, Remove):
        return 0
    return change.key.count("/") if change.entry.value is None else math.inf


def _remove(session: Session, key: str, known_index: int | None) -> Flow[int]:
    condition = {"recursive": "true"} if known_index is None else {"prevIndex": str(known_index)}
    try:
        return (yield from keys.delete(session, key, None, **condition)).index
    except (KeyNotFound, NotADirectory, CompareFailed, NotAFile):
        return 0


def _write_in_place(session: Session, key: str, entry: Entry) -> Flow[int]:
    """A plain `set` would give an existing key a new createdIndex, and so move it to the end of its queue."""
    for exists in ("false", "true"):
        with suppress(KeyExists, KeyNotFound):
            return (yield from keys.put(session, key, entry.value or "", _ttl(entry), prevExist=exists)).index
    return (yield from keys.put(session, key, entry.value or "", _ttl(entry))).index


def _make_directory(session: Session, key: str, ttl: int | None) -> Flow[int]:
    """A directory that exists gets this TTL, or none. etcd 3.5 can't do this, so its directory keeps the old TTL."""
    try:
        return (yield from keys.put(session, key, "", ttl, None, dir="true")).index
    except NotAFile:
        pass
    try:
        return (yield from keys.put(session, key, "", ttl, None, dir="true", prevExist="true")).index
    except UnknownOutcome as error:
        if error.cause.endswith(": Not a file ()"):
            return 0
        raise


def _renew(session: Session, key: str, entry: Entry, known_index: int | None) -> Flow[int]:
    ttl = _ttl(entry)
    assert ttl is not None
    assert entry.value is not None
    try:
        return (yield from keys.refresh(session, key, ttl, previous_index=known_index)).index
    except KeyNotFound:  # it has expired
        return (yield from keys.put(session, key, entry.value, ttl)).index
    except CompareFailed:
        return 0


def _ttl(entry: Entry) -> int | None:
    return None if entry.ends is None else max(round(entry.ends - now()), 1)
