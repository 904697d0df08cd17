"""The end of a mirror: it copies the last changes, and compares both sides."""

from __future__ import annotations

import asyncio
from typing import NamedTuple

from etcdpy.client import AsyncClient, Unavailable
from etcdpy.client.flow import now
from etcdpy.mirror.changes import Change, Renew, Write, between
from etcdpy.mirror.comparison import differences
from etcdpy.mirror.copying import Copying
from etcdpy.mirror.destination import RETRY_SECONDS
from etcdpy.mirror.logins import Logins
from etcdpy.mirror.record import spared
from etcdpy.mirror.source import read_tree
from etcdpy.mirror.tree import IN_ORDER_KEY, Reading, Tree
from etcdpy.mirror.v3_keys import async_v3_keys_left


class Outcome(NamedTuple):
    keys: int
    """The number of keys and directories at the source."""
    source_index: int
    """The source's index at the time of the comparison."""
    differences: tuple[str, ...]
    warnings: tuple[str, ...]
    left_behind: str = ""
    """The warning about the source's v3 keys. Empty if it has none."""


class _Pass(NamedTuple):
    """Both sides at the same time, and the changes that were still missing before."""

    source: Tree
    destination: Tree
    left: list[Change]

    @property
    def is_last(self) -> bool:
        """Whether no client has written anything since the pass before. Extended TTLs don't count."""
        return all(isinstance(change, Renew) for change in self.left)


async def cut_over(source: AsyncClient, copying: Copying, logins: Logins, deadline: float) -> Outcome:
    """Clients may still write at the source, so this copies until no changes are left, or until the deadline."""
    while not (found := await _bring_up_to_date(source, copying, deadline)).is_last and now() < deadline:
        pass
    lines = [*differences(found.source, found.destination, now())]
    if not found.is_last:
        lines.append(f"clients still write at the source, such as {found.left[-1].key}")
    without_password = await logins.copy(copying.destination)
    lines += [f"user {name}: has no password, because there is no --passwords-file" for name in without_password]
    warnings = [f"{account} exists only at the destination" for account in logins.foreign]
    if ordered := min(filter(IN_ORDER_KEY.search, found.source), default=""):
        warnings.append(
            f"in-order keys, such as {ordered}, keep their order, but new ones may get lower names. "
            "If a program sorts them by name instead of createdIndex, empty its queues and locks before use"
        )
    await logins.enable()
    left_behind = await async_v3_keys_left(source)
    return Outcome(len(found.source), copying.seen, tuple(lines), tuple(warnings), left_behind)


async def _bring_up_to_date(client: AsyncClient, copying: Copying, deadline: float) -> _Pass:
    await copying.destination.save(copying.seen)
    source: Tree = {}
    destination: Tree = {}
    left: list[Change] = []
    for root, since in copying.applied.items():
        reading = await _read(client, root, deadline)
        present = await copying.destination.read(root)
        foreign = copying.destination.foreign(present)
        missing = between(spared(reading.tree, foreign), spared(present, foreign))
        left += [change for change in missing if root in copying.damaged or _is_new(change, since)]
        copying.advance(root, reading.store_index)
        source |= reading.tree
        destination |= present
    if left:
        await copying.write(left)
        destination = {}
        for root in copying.applied:
            destination |= await copying.destination.read(root)
    return _Pass(source, destination, left)


def _is_new(change: Change, since: int) -> bool:
    """Whether the source has changed this after the index. Otherwise, another client has changed the destination, and
    the comparison must show it. This can't be known for directories and for keys that expire."""
    if isinstance(change, Write) and change.entry.value is not None and change.entry.ends is None:
        return change.entry.modified > since
    return True


async def _read(client: AsyncClient, root: str, deadline: float) -> Reading:
    """Waits until the source answers, for example after an election."""
    while True:
        try:
            return await read_tree(client, root)
        except Unavailable:
            if now() > deadline:
                raise
            await asyncio.sleep(RETRY_SECONDS)
