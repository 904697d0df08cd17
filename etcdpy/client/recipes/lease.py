"""A key with a value that exists as long as its owner runs."""

from __future__ import annotations

from etcdpy.client.errors import CompareFailed, KeyNotFound, Unavailable, UnknownOutcome
from etcdpy.client.flow import Flow, now
from etcdpy.client.keys import await_earlier_writes, delete, get, put, refresh
from etcdpy.client.recipes.keeping import Keeping, Phase
from etcdpy.client.session import Session


class Lease(Keeping):
    """The key belongs to this client as long as it has its value and `created_index`. A `set` by another client changes
    the `created_index`."""

    _session: Session

    def __init__(self, session: Session, key: str, value: str, ttl: int) -> None:
        super().__init__(session, ttl)
        self._key = key
        self._value = value
        self._created = self._modified = 0

    @property
    def key(self) -> str:
        return self._key

    def begin(self) -> Flow[None]:
        asked = now()
        try:
            event = yield from put(self._session, self._key, self._value, self._ttl)
        except UnknownOutcome:  # it is safe to set it again
            asked = now()
            try:
                event = yield from put(self._session, self._key, self._value, self._ttl)
            except Unavailable as error:
                raise UnknownOutcome("the key may exist until its TTL ends", cause=error.cause) from None
        self._created, self._modified = event.node.created_index, event.index
        self._phase = Phase.HELD
        self._lives_from(asked)

    def _refresh(self) -> Flow[None]:
        for _ in range(2):
            try:
                event = yield from refresh(
                    self._session, self._key, self._ttl, previous_index=self._modified, timeout=self._every
                )
            except CompareFailed:  # perhaps because of an own refresh without an answer
                yield from self._find()
            else:
                self._modified = event.index
                return

    def _find(self, timeout: float | None = None) -> Flow[None]:
        """Raises KeyNotFound if the key doesn't belong to this client any more."""
        node = yield from get(self._session, self._key, quorum=True, timeout=timeout)
        if not self._created and node.value == self._value:  # the response to `begin` is missing
            self._created = node.created_index
        if (node.created_index, node.value) != (self._created, self._value):
            raise KeyNotFound("the key belongs to somebody else now", cause=self._key)
        self._modified = node.modified_index

    def _remove(self) -> Flow[None]:
        return self._delete(None)

    def withdraw(self, timeout: float) -> Flow[None]:
        try:
            yield from self._delete(timeout)
        except CompareFailed:  # a last refresh was under way
            yield from self._delete(timeout)

    def _delete(self, timeout: float | None) -> Flow[None]:
        if not self._created:
            yield from await_earlier_writes(self._session, self._key, timeout)
        yield from self._find(timeout)
        yield from delete(self._session, self._key, timeout, prevIndex=str(self._modified))
