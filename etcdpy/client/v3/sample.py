"""What a watch remembers of its keys, to recognize its store after an interruption.

A store that was wiped and filled again can have the same ids and the same revision. Only its contents differ."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from etcdpy.base.protocol import methods
from etcdpy.base.protocol.kinds import Fields
from etcdpy.client.errors import EtcdError, Unavailable
from etcdpy.client.flow import Flow
from etcdpy.client.v3.session import Request, Session
from etcdpy.client.v3.values import Event, Item, Items, read_item

ITEMS: Final = 8


class Sample:
    """The number of the keys, and the items that have changed last."""

    def __init__(self, session: Session, keys: Fields) -> None:
        self._session = session
        self._keys = keys
        self._count: int | None = None
        self._items: dict[str, Item] = {}

    def replace(self, items: Items) -> None:
        self._count, self._items = len(items), {item.key: item for item in items[:ITEMS]}

    def apply(self, events: Iterable[Event]) -> None:
        for event in events:
            item = event.item
            self._items.pop(item.key, None)
            if event.action == "put":
                self._items[item.key] = item
                if len(self._items) > ITEMS:
                    del self._items[next(iter(self._items))]
            if self._count is not None:
                self._count += item.version == 1 if event.action == "put" else -1

    def differs(self, revision: int, timeout: float | None) -> Flow[bool]:
        """Whether the store had other keys at this revision. The first call takes the sample."""
        known = [*self._items.values()]
        ranges: list[Fields] = [{"key": item.key} for item in known] or [{**self._keys, "limit": ITEMS}]
        ranges.append({**self._keys, "count_only": True})
        reads = [{"request_range": {**one, "revision": max(revision, 1)}} for one in ranges]
        try:
            response = yield from self._session.ask(Request(methods.TXN, {"success": reads}), timeout)
        except Unavailable:
            raise
        except EtcdError:  # the stream reports a compaction itself, and a full etcd 3.4 refuses all transactions
            return False
        results = [one.get("response_range", {}) for one in response.get("responses", ())]
        if len(results) != len(reads):
            return False
        items, count = [read_item(kv) for one in results for kv in one.get("kvs", ())], results[-1].get("count", 0)
        if self._count not in (None, count) or (known and items != known):
            return True
        self._count, self._items = count, {item.key: item for item in items}
        return False
