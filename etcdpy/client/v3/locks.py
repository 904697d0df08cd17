"""Locks and elections, in the layout of Go's `concurrency` package. So they exclude `etcdctl lock` and `elect`.

Each client puts the key `PATH/<its lease's id in hex>`. The oldest key holds the lock, and each waiter watches only the
key before its own. The `token` is the key's `create_revision`, so it is larger than those of all earlier holders."""

from __future__ import annotations

from typing import cast

from etcdpy.client.errors import EtcdError, KeyNotFound, LeaseLost, Unavailable
from etcdpy.client.flow import Flow, Sleep, now, seconds_of
from etcdpy.client.recipes.keeping import RETRY_SECONDS, Phase
from etcdpy.client.v3.codec import to_bytes
from etcdpy.client.v3.keys import read
from etcdpy.client.v3.leases import Lease, new_id
from etcdpy.client.v3.session import Session
from etcdpy.client.v3.transactions import Comparison, Get, Key, Put, transact
from etcdpy.client.v3.values import Data, Item, Items, key_range, read_item
from etcdpy.client.v3.watching import await_change


def holder(session: Session, path: Data) -> Flow[Item | None]:
    fields = key_range(to_bytes("path", path) + b"/", prefix=True)
    found = (yield from read(session, {**fields, "sort_target": "CREATE", "sort_order": "ASCEND", "limit": 1})).get(
        "kvs"
    )
    return read_item(found[0]) if found else None


class Lock(Lease):
    def __init__(self, session: Session, path: Data, value: Data, ttl: int, wait: float | None) -> None:
        super().__init__(session, ttl, wait)
        self._path = to_bytes("path", path).decode("utf-8", "surrogateescape")
        self._value = to_bytes("value", value)
        seconds_of("wait", wait)  # a bad one is refused before the block
        self._deadline = float("inf")
        self._is_queued = False
        """Another key was ahead. Until then, `wait` doesn't shorten any request: the lock may be free."""
        self.token = 0
        """0 while this client has no key."""

    @property
    def key(self) -> str:
        return f"{self._path}/{self.id:x}"

    @property
    def guard(self) -> Comparison:
        return Key(self.key).create_revision == (self.token or -1)  # 0 would be true for a missing key

    def begin(self) -> Flow[None]:
        """Waits until this client's key is the oldest. Raises TimeoutError, and Unavailable if no member answers at the
        beginning."""
        self._deadline = now() + seconds_of("wait", self.wait)
        yield from self._grant(None)
        try:
            yield from self._wait()
        except (EtcdError, TimeoutError):
            yield from self._abandon()
            raise
        self._phase = Phase.HELD

    @property
    def _request_timeout(self) -> float:
        left = self._deadline - now()
        if not self._is_queued and left < self._session.timeout:  # there may be no time for a second attempt
            return self._session.timeout
        return self._timeout(min(left, self._every))

    def _wait(self) -> Flow[None]:
        while True:
            try:
                ahead = yield from self._key_ahead()
            except (Unavailable, LeaseLost) as error:
                self._is_lost |= isinstance(error, LeaseLost)
                self._enforce_deadline(str(error))
                yield Sleep(RETRY_SECONDS)
            else:
                if not ahead:
                    return
                self._is_queued = True
                self._enforce_deadline(f"{ahead[0].key} came earlier")
                until = min(self._refreshes_at, self._deadline)
                yield from await_change(self._session, ahead[0].key, ahead.revision, until, self._request_timeout)
            if now() >= self._refreshes_at and not self._is_lost:
                yield from self._refresh_once()

    def _enforce_deadline(self, reason: str) -> None:
        if now() >= self._deadline:
            raise TimeoutError(f"{self._path} was not free within {self.wait} s: {reason}") from None

    def _key_ahead(self) -> Flow[Items]:
        """The key directly before this client's, if there is one. Raises LeaseLost if the own key is gone."""
        if self._is_lost:
            yield from self._abandon()
            self.id, self.token = new_id(), 0
            yield from self._grant(self._request_timeout)
        if not self.token:
            yield from self._enqueue()
        ahead = Get(f"{self._path}/", prefix=True)
        ahead.fields |= {"max_create_revision": self.token - 1, "sort_target": "CREATE", "sort_order": "DESCEND"}
        ahead.fields |= {"limit": 1, "keys_only": True}
        result = yield from transact(self._session, [self.guard], [ahead], timeout=self._request_timeout)
        if not result:
            raise LeaseLost("the key is gone", cause=self.key)
        found = cast(Items, result.results[0])
        if not found and self.seconds_left <= self._ttl - self._every:  # a new holder begins with most of its TTL
            asked = now()
            yield from self._refresh()
            self._lives_from(asked)
        return found

    def _enqueue(self) -> Flow[None]:
        is_new, put = Key(self.key).create_revision == 0, Put(self.key, self._value, self.id)
        result = yield from transact(
            self._session, [is_new], [put], [Get(self.key)], timeout=self._request_timeout, idempotent=True
        )
        self.token = result.revision if result else cast(Item, result.results[0]).create_revision

    def _has_key(self) -> Flow[bool]:
        response = yield from read(self._session, key_range(self.key, prefix=False), timeout=self._timeout(self._every))
        return any(read_item(one).create_revision == self.token for one in response.get("kvs", ()))

    def _renew(self) -> Flow[None]:
        yield from super()._renew()
        if self.token and not (yield from self._has_key()):  # operators delete it to break a lock
            raise LeaseLost("the key was deleted", cause=self.key)

    def _remove(self) -> Flow[None]:
        """The key ends with its lease."""
        was_there = not self.token or (yield from self._has_key())
        yield from super()._remove()
        if not was_there:
            raise KeyNotFound("the key was deleted", cause=self.key)
