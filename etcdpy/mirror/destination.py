"""Writes to the destination, and knows which of its keys come from this mirror."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final, TypeVar

from etcdpy.client import (
    AsyncClient,
    CompareFailed,
    EtcdError,
    KeyExists,
    KeyNotFound,
    PermissionDenied,
    Unavailable,
    UnknownOutcome,
)
from etcdpy.client.flow import Flow, now
from etcdpy.client.keys import put
from etcdpy.client.session import Session
from etcdpy.mirror import record
from etcdpy.mirror.changes import Change, Remove, Write
from etcdpy.mirror.lifetimes import Lifetimes
from etcdpy.mirror.record import KEY, Record
from etcdpy.mirror.refused import Refused
from etcdpy.mirror.tree import Tree, read
from etcdpy.mirror.writing import make, make_again, make_all

T = TypeVar("T")

RETRY_SECONDS: Final = 0.25
TRANSIENT: Final = ("too many requests", "no space left", "space exceeded", "not capable")
"""These refusals end when an operator has helped."""

MOST_PAIRS: Final = 1000
"""If the record has more ranges of other clients' indexes, it forgets those that no key has any more."""


class Destination:
    def __init__(
        self,
        client: AsyncClient,
        roots: tuple[str, ...],
        present: Record,
        log: Callable[[str], None],
        is_late: Callable[[], bool],
    ) -> None:
        """`present` is the record at the destination, or a new one without an index. Failed requests are repeated
        until `is_late` returns True."""
        self.lifetimes = Lifetimes()
        self.written = 0
        """The number of changes so far."""
        self.trouble = ""
        """Why the destination accepts no changes at the moment."""
        self._client = client
        self._roots = roots
        self._record = present
        self._most_pairs = MOST_PAIRS
        self._used: list[int] = []
        """The indexes of our changes since the record was saved."""
        self._log = log
        self._is_late = is_late

    async def write(self, changes: Iterable[Change], seen: int) -> None:
        """Makes these changes. `seen` is the largest index of the source so far."""
        changes = [*changes]
        await self.save(seen, [change.key for change in changes if not isinstance(change, Remove)])
        await make_all(changes, self._make)

    async def save(self, seen: int, writing: Iterable[str] = ()) -> None:
        """Saves the record. Raises Refused if another mirror has saved one since."""
        if len(self._record.others) > self._most_pairs:
            self._record = self._record.without_unused([await self.read(root) for root in self._roots])
            self._most_pairs = MOST_PAIRS + 2 * len(self._record.others)
        await self._save_record(self._record.next(seen, writing, self._used))

    async def _save_record(self, wanted: Record) -> None:
        index = await self._persistently(lambda: _save(self._client.session, wanted, self._record.saved_at))
        self._record, self._used = wanted.saved(index), []

    @property
    def accounts(self) -> frozenset[str]:
        """The users and roles that come from this mirror."""
        return frozenset(self._record.accounts)

    async def save_accounts(self, accounts: frozenset[str]) -> None:
        if accounts != self.accounts:
            await self._save_record(
                self._record.next(self._record.seen, (), self._used)._replace(accounts=(*sorted(accounts),))
            )

    async def read(self, root: str) -> Tree:
        return (await self._persistently(lambda: read(self._client.session, root))).tree

    def foreign(self, tree: Tree) -> set[str]:
        """The keys that another client has written."""
        return self._record.foreign(tree)

    def adopt(self, tree: Tree) -> None:
        """After a crash, remembers the changes that the mirror has made since the record was saved."""
        foreign = self.foreign(tree)
        self._used += (entry.modified for key, entry in tree.items() if key not in foreign)

    async def _make(self, change: Change) -> None:
        lifetimes, key = self.lifetimes, change.key
        known = None if isinstance(change, Write) else lifetimes.known_index(key)
        arguments = self._client.session, change, known
        try:
            index = await self._persistently(partial(make, *arguments), partial(make_again, *arguments))
        except (PermissionDenied, Unavailable, UnknownOutcome):
            raise
        except EtcdError as error:
            self._log(f"The destination refuses {key}: {error}")
            return
        self.written += 1
        if index:
            self._used.append(index)
        if isinstance(change, Remove):
            lifetimes.forget(key)
        else:
            lifetimes.written(key, change.entry, index or known or 0, now())

    async def _persistently(self, flow: Callable[[], Flow[T]], again: Callable[[], Flow[T]] | None = None) -> T:
        """Repeats the flow while the destination can't accept changes. After a lost answer, `again` replaces it."""
        while True:
            try:
                result = await self._client.run(flow())
            except EtcdError as error:
                is_unanswered = isinstance(error, (Unavailable, UnknownOutcome))
                is_transient = is_unanswered or any(text in str(error) for text in TRANSIENT)
                if not is_transient or self._is_late():
                    raise
                if again and isinstance(error, UnknownOutcome):
                    flow = again
                self.trouble = str(error)
                await asyncio.sleep(RETRY_SECONDS)
            else:
                self.trouble = ""
                return result


def _save(session: Session, wanted: Record, previous: int) -> Flow[int]:
    """Replaces the record with the index `previous`. Returns the index of the new one."""
    condition = {"prevIndex": str(previous)} if previous else {"prevExist": "false"}
    text = wanted.encode()
    try:
        return (yield from put(session, KEY, text, None, None, **condition)).index
    except (CompareFailed, KeyExists, KeyNotFound):
        found = yield from record.load(session)
        if found is not None and found.encode() == wanted.saved(found.saved_at).encode():
            return found.saved_at  # an earlier attempt has succeeded, although its answer was lost
        raise Refused(f"another mirror writes to this destination, or has changed its key {KEY}") from None
