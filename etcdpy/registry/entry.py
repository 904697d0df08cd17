"""One key in the store with a value, and the flows that keep it alive: the entry of an instance.

Each `set` gives a key a new `created_index`, and refreshes keep it. So the entry belongs to this process as long
as it has the `created_index` of our write. A successor with the same id takes the key over. Then this process changes
nothing until the key is free again."""

from __future__ import annotations

import logging
import random
from typing import Final

from etcdpy.client.errors import (
    ClientClosed,
    CompareFailed,
    EtcdError,
    KeyExists,
    KeyNotFound,
    Unavailable,
    UnknownOutcome,
)
from etcdpy.client.flow import Flow, now
from etcdpy.client.keys import await_earlier_writes, checked_ttl, delete, get, put, refresh
from etcdpy.client.recipes.keeping import REFRESHES_PER_TTL
from etcdpy.client.session import Session

log = logging.getLogger(__name__)

LOOK_SECONDS: Final = 20.0
"""An entry without a TTL can be deleted, too. So this process reads it at these intervals."""

REMOVE_SECONDS: Final = 3.0
"""At its end, the program waits this long for the removal. An election of a leader takes about a second."""

ATTEMPT_SECONDS: Final = 1.0
"""Within this time, one member must remove the entry. Otherwise, the next one is asked."""

FIRST_PAUSE_SECONDS: Final = 0.2
"""The pause after a failed attempt. It doubles after each further one, up to the time between two refreshes."""

OUTAGE_PAUSE_SECONDS: Final = 2.0
"""The longest pause while no member serves the request. An outage ends with the expiry of the entry, and only our own
readers wait for its return."""


class Entry:
    """Set `value` to change the entry, or to None to remove it. Then run `update`, and again after the time that it
    returns."""

    def __init__(
        self, session: Session, key: str, *, ttl: int | None, refresh: float | None = None, replaces: bool = True
    ) -> None:
        """`refresh` is the time in seconds between two refreshes. With `replaces`, the first write takes the key over
        from an earlier process."""
        self.key = key
        self.value: str | None = None
        self.error: EtcdError | None = None
        """The reason why the last `update` failed."""
        self.is_taken = False
        """Whether the last `update` found the key in use by somebody else."""
        self._session = session
        self._ttl = None if ttl is None else checked_ttl(ttl)
        self._every = refresh or (LOOK_SECONDS if ttl is None else ttl / REFRESHES_PER_TTL)
        self._pause = FIRST_PAUSE_SECONDS
        self._due_at = 0.0
        self._created = self._modified = 0
        """The indexes of our entry, or 0 if there is none."""
        self._written = ""
        """The last written value."""
        self._is_shared = False
        """Whether another process has written this key, too."""
        self._is_over = False
        self._replaces = replaces
        self._may_exist = False
        """Whether a write without an answer may have created the entry."""

    @property
    def may_exist(self) -> bool:
        """False if the entry surely doesn't exist, or belongs to a successor."""
        return self._may_exist or self._modified > 0

    def try_again(self, *, replaces: bool) -> None:
        """The next `update` tries to write a key that is taken. With `replaces`, it takes it over."""
        self._replaces, self._due_at = replaces, 0.0

    def make_due(self) -> None:
        """The next `update` refreshes the entry, and so notices its loss."""
        self._due_at = 0.0

    def update(self) -> Flow[float]:
        """Brings the store up to date. Returns the time in seconds until the next call. It logs errors, because the
        program must go on without its registry."""
        self.is_taken = False
        try:
            yield from self._update()
        except ClientClosed:
            raise
        except EtcdError as error:
            if self.error is None:
                log.warning("%s is not up to date in the registry: %s", self.key, error)
            self.error = error
            self._pause = min(2 * self._pause, self._every)
            if isinstance(error, Unavailable | UnknownOutcome):
                self._pause = min(self._pause, OUTAGE_PAUSE_SECONDS)
            return self._pause * random.uniform(0.5, 1.0)
        if self.error is not None:
            log.warning("%s is up to date in the registry again", self.key)
        self.error, self._pause = None, FIRST_PAUSE_SECONDS
        return self._every if self._wanted is None else max(self._due_at - now(), 0.0)

    def remove(self, seconds: float = REMOVE_SECONDS) -> Flow[None]:
        """Removes the entry for good, unless it belongs to a successor. If the cluster doesn't answer in this time, the
        entry is left to its TTL. This may run while another thread runs `update`."""
        self._is_over = True
        deadline = now() + seconds
        while self.may_exist:
            asked, attempt = now(), min(max(deadline - now(), 0.001), ATTEMPT_SECONDS)
            try:
                yield from self._remove(attempt)
            except EtcdError as error:
                may_recover = isinstance(error, UnknownOutcome) or now() >= asked + attempt
                if not may_recover or now() >= deadline:
                    end = "until somebody removes it" if self._ttl is None else f"for up to {self._ttl} s"
                    log.warning("%s stays in the registry %s: %s", self.key, end, error)
                    return

    @property
    def _wanted(self) -> str | None:
        return None if self._is_over else self.value

    def _update(self) -> Flow[None]:
        value = self._wanted
        if value is None:
            try:
                yield from self._remove()
            finally:  # a failed removal may have had an effect, so the next update must not wait
                self._due_at = 0.0
            return
        if self._modified and (value != self._written or now() >= self._due_at):
            yield from self._keep(value)
        if not self._modified and now() >= self._due_at and value == self._wanted:
            yield from self._create(value)

    def _create(self, value: str) -> Flow[None]:
        """The first write replaces the entry of an earlier process. Later ones leave the entry of a successor alone."""
        if self._may_exist and (yield from self._adopt()):
            return
        condition = {} if self._replaces else {"prevExist": "false"}
        asked, self._written = now(), value
        self._may_exist = True  # also if the caller cancels this flow
        try:
            event = yield from put(self._session, self.key, value, self._ttl, **condition)
        except KeyExists:
            self._may_exist, self.is_taken, self._due_at = False, True, now() + self._every
        except EtcdError as error:
            self._may_exist = isinstance(error, UnknownOutcome)
            raise
        else:
            self._created = event.index
            self._is_shared |= event.previous is not None
            self._lives_from(asked, event.index)
            self._replaces, self._may_exist = False, False  # last, because another thread may be removing the entry

    def _keep(self, value: str) -> Flow[None]:
        """Refreshes the entry, or gives it another value. `_modified` is 0 afterwards if the entry is lost."""
        if self._ttl is None and value == self._written:  # no write would tell whether the entry is still ours
            yield from self._find()
        while self._modified:
            asked = now()
            try:
                index = self._modified
                if value != self._written:
                    index = (yield from put(self._session, self.key, value, self._ttl, prevIndex=str(index))).index
                elif self._ttl is not None:
                    refreshing = refresh(self._session, self.key, self._ttl, previous_index=index, timeout=self._every)
                    index = (yield from refreshing).index
            except KeyNotFound:
                self._lost()
            except CompareFailed:
                yield from self._find()
            else:
                self._written = value
                self._lives_from(asked, index)
                return

    def _lives_from(self, asked: float, index: int) -> None:
        self._modified = index
        self._due_at = asked + self._every

    def _lost(self) -> None:
        self._modified, self._due_at = 0, 0.0

    def _find(self, timeout: float | None = None) -> Flow[None]:
        """Reads the entry after somebody has changed it, perhaps an own write without an answer."""
        try:
            node = yield from get(self._session, self.key, quorum=True, timeout=timeout)
        except KeyNotFound:
            self._lost()
            return
        if node.created_index == self._created:
            self._modified, self._written = node.modified_index, node.value or ""
        else:
            self._modified, self.is_taken, self._due_at = 0, True, now() + self._every

    def _adopt(self, timeout: float | None = None) -> Flow[bool]:
        """Whether a write without an answer has created the entry."""
        try:
            node = yield from get(self._session, self.key, quorum=True, timeout=timeout)
        except KeyNotFound:
            return False
        if node.value != self._written:
            return False
        self._created, self._modified = node.created_index, node.modified_index
        self._replaces, self._may_exist = False, False
        return True

    def _remove(self, timeout: float | None = None) -> Flow[None]:
        if self._may_exist:
            yield from await_earlier_writes(self._session, self.key, timeout)
            yield from self._adopt(timeout)
            self._may_exist = False
        while self._modified:
            try:
                yield from delete(self._session, self.key, timeout, prevIndex=str(self._modified))
            except CompareFailed:
                yield from self._find(timeout)
            except KeyNotFound:
                self._modified = 0
            else:
                self._modified = 0
