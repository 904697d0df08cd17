"""The entry of a `Registration`, which several processes may share.

The workers of a web server listen on one port, so they all register the same key. The last writer owns the key, and
the others stand by. If the owner simply deleted the key on exit, the service would vanish although its other workers
are still serving. So every process watches the key, and an owner that has seen another writer *offers* the key first:

    owner      shortens the TTL, and waits for a change
    standby    sees the short TTL, and overwrites the key
    owner      deletes the key only if it still owns it

If the key is deleted or expires anyway, a standby recreates it immediately.

There may be no standby, because gunicorn's workers tend to reach `--max-requests` together. Its master keeps accepting
connections meanwhile, so a worker that is being replaced leaves its offer open instead of deleting the key.
After SIGTERM, it first waits to see whether the master stops, too: systemd signals all processes at once."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from etcdpy.client.errors import ClientClosed, EtcdError, PermissionDenied
from etcdpy.client.flow import Flow, Sleep, Stream, now
from etcdpy.client.keys import put
from etcdpy.client.session import Session
from etcdpy.client.values import Event, Resync
from etcdpy.client.watching import REMOVALS, Watching
from etcdpy.registry.entry import REMOVE_SECONDS, Entry
from etcdpy.registry.restricted import restricted_key
from etcdpy.registry.system import parent_listens_on

log = logging.getLogger(__name__)

OFFER_TTL: Final = 10
"""Long enough for a new worker to start. It is at most two thirds of the usual TTL, so that standbys recognize it."""
OFFER_SECONDS: Final = 0.5
"""How long the owner waits for a standby. The removal of the last worker's entry is delayed by this much."""
POLL_SECONDS: Final = 0.01
UNWRITTEN_SECONDS: Final = 0.5
"""The watch starts after the first write, and checks for it at this interval."""


def _has_running_master(port: int) -> bool:
    """Whether this process is a worker of a gunicorn that keeps running. On shutdown, gunicorn's master closes
    its socket before it stops the workers. Other servers give no such sign."""
    return os.environ.get("SERVER_SOFTWARE", "").startswith("gunicorn/") and parent_listens_on(port)


class SharedEntry(Entry):
    """Run `watch` concurrently with the loop that runs `update`."""

    def __init__(self, session: Session, key: str, *, ttl: int | None, port: int) -> None:
        super().__init__(session, key, ttl=ttl)
        self.is_restricted = False
        self.is_passing = False
        self.got_sigterm = False
        self._watching: Watching | None = None
        self._port = port
        self._offer_ttl = OFFER_TTL if ttl is None else min(OFFER_TTL, 2 * ttl // 3)
        self._is_offered = self._is_vacant = False  # set by `watch`, and reset by `update`
        self._is_leaving = self._is_updating = False

    @property
    def stream(self) -> Stream | None:
        return self._watching.stream if self._watching else None

    def watch(self, wake: Callable[[], object]) -> Flow[None]:
        """Call `wake` whenever `update` should take the key over."""
        while not self._created:
            yield Sleep(UNWRITTEN_SECONDS)
        self._watching = Watching(self._session, self.key, recursive=False, after=self._created)
        try:
            while True:
                self._observe((yield from self._watching.next()))
                if (self._is_offered or self._is_vacant) and not self._is_leaving:
                    wake()
        except ClientClosed:
            raise
        except EtcdError as error:
            log.warning("can't watch %s, so taking over from another process will be slow: %s", self.key, error)
        finally:
            self._watching.close()

    def _observe(self, change: Event | Resync) -> None:
        if isinstance(change, Resync) or change.action in REMOVALS:
            self._is_vacant = self._is_shared
        elif change.action == "set":
            self._is_shared, self._is_offered = True, False
        elif change.node.ttl == self._offer_ttl and change.index > self._created:
            self._is_offered = change.previous is not None and change.previous.value == change.node.value

    def _update(self) -> Flow[None]:
        if self._is_leaving and not self._is_over:
            return
        is_offered, is_vacant = self._is_offered, self._is_vacant
        self._is_offered = self._is_vacant = False
        self._is_updating = True
        if is_offered and self._wanted is not None:
            self._lost()
            self.try_again(replaces=True)
        elif is_vacant:
            self.make_due()
        if not self._created and _has_running_master(self._port):
            # A worker can't serve its own HTTP check while it starts, which says nothing about the other workers.
            self.try_again(replaces=self.is_passing)
        try:
            yield from super()._update()
        finally:
            self._is_updating = False
        self._is_shared |= self.is_taken

    def _create(self, value: str) -> Flow[None]:
        """Fall back to the key for applications (`restricted.py`) if the usual one is denied."""
        try:
            yield from super()._create(value)
        except PermissionDenied:
            if self._created or self.is_restricted:
                raise
            usual = self.key
            self.key, self.is_restricted = restricted_key(usual), True
            try:
                yield from super()._create(value)
            except PermissionDenied:
                self.key, self.is_restricted = usual, False
                raise

    def remove(self, seconds: float = REMOVE_SECONDS) -> Flow[None]:
        deadline = now() + seconds
        was_leaving, self._is_leaving = self._is_leaving, True
        is_replaced = not was_leaving and self._ttl is not None and _has_running_master(self._port)
        if is_replaced or (self._is_shared and not was_leaving):
            step = min(OFFER_SECONDS, seconds / 4)
            with suppress(EtcdError):  # the key has a new owner, or the removal will report the error
                if (yield from self._offer(step)) and (self.got_sigterm or not is_replaced):
                    yield from self._await_takeover(step)
        if is_replaced and _has_running_master(self._port):
            self._modified, self._may_exist = 0, False
        yield from super().remove(deadline - now())

    def _offer(self, seconds: float) -> Flow[bool]:
        deadline = now() + seconds
        while self._is_updating and now() < deadline:  # a takeover must not arrive after the removal
            yield Sleep(POLL_SECONDS)
        if not (self._modified and self._offer_ttl and seconds > 0):
            return False
        offer = put(self._session, self.key, self._written, self._offer_ttl, seconds, prevIndex=str(self._modified))
        self._modified = (yield from offer).index
        return True

    def _await_takeover(self, seconds: float) -> Flow[None]:
        """Poll, because this may run in a signal handler, which has interrupted the watch's event loop."""
        deadline = now() + seconds
        while self._modified and now() < deadline:
            yield Sleep(POLL_SECONDS)
            yield from self._find(seconds)
