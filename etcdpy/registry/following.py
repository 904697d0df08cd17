"""The flows that keep a copy of one directory up to date."""

from __future__ import annotations

import contextlib
import random
from typing import Final, Protocol

from etcdpy.client.errors import ClientClosed, EtcdError, PermissionDenied, Unavailable
from etcdpy.client.flow import Flow, Sleep, Stream, now
from etcdpy.client.http import ConnectionFailed
from etcdpy.client.session import Session
from etcdpy.client.values import Event, Node, Resync
from etcdpy.client.watching import RETRY_SECONDS, Watching
from etcdpy.registry.freshness import Due, Freshness
from etcdpy.registry.outages import Grace
from etcdpy.registry.reading import read_files

REFUSED_SECONDS: Final = 5.0
"""The pause after an error that won't end by itself, such as a missing permission."""


LONGEST_PAUSE_SECONDS: Final = 30.0
"""The pause before the directory is read again, if many watches in a row were useless."""


class Contents(Protocol):
    """A copy of a part of the store, such as a `Directory`."""

    def replace(self, key: str, node: Node | None) -> None:
        """Replaces everything at and below the key by its present state, which is None if the key doesn't exist."""

    def apply(self, event: Event) -> None: ...


class Following:
    """Run `next` again and again, and give its results to `apply`."""

    def __init__(
        self,
        session: Session,
        directory: str,
        contents: Contents,
        *,
        expires: bool = False,
        fallback: str | None = None,
    ) -> None:
        """`expires` is for a directory whose keys are kept alive by refreshes: `outages.py` protects them.
        `fallback` names a subdirectory to follow instead if the user may not read the whole directory."""
        self.error: EtcdError | None = None
        """The reason why there is no copy yet, or why it isn't followed any more."""
        self._session = session
        self.directory = directory
        self._contents = contents
        self._expires = expires
        self._fallback = fallback
        self._set_scope(directory)
        self._watching: Watching | None = None
        self._read_at = 0.0
        self._losses = 0
        """The number of watches in a row that ended before any proof that they were current."""

    @property
    def current_at(self) -> float:
        """The time at which the copy was last known to be current. 0 before the first copy."""
        return self._freshness.current_at

    @property
    def stream(self) -> Stream | None:
        return self._watching.stream if self._watching else None

    def next(self) -> Flow[Event | Resync | None]:
        """Waits for the next change, which is for `apply`. Returns None after an error. After a lost connection, it
        reads the directory again."""
        if self.error:
            seconds = RETRY_SECONDS if isinstance(self.error, Unavailable) else REFUSED_SECONDS
            yield from self._session.manager.back_off(seconds)
        try:
            if self._watching:
                with contextlib.suppress(ConnectionFailed):
                    return (yield from self._watch(self._watching))
                self.close()
                # Usually there is no pause. But if the cluster is too busy to answer the questions of a thousand
                # readers, it must not get a thousand large reads as well, again and again.
                self._losses = 0 if self.current_at > self._read_at else self._losses + 1
                yield Sleep(random.uniform(0.0, min(2.0 ** max(self._losses - 1, 0) - 1, LONGEST_PAUSE_SECONDS)))
            return (yield from self._read_permitted())
        except ClientClosed:
            raise
        except EtcdError as error:
            self.error = error
            self.close()
            return None

    def apply(self, change: Event | Resync) -> None:
        if isinstance(change, Resync):
            self._contents.replace(self.directory, change.node)
        else:
            if change.index:  # a held expiry has none, and proves nothing
                self._freshness.heard()
            if self._grace is None or self._grace.admits(change):
                self._contents.apply(change)
        self._freshness.delivered(change.index)

    def close(self) -> None:
        if self._watching:
            self._watching.close()
            self._watching = None

    def _watch(self, watching: Watching) -> Flow[Event | Resync]:
        while True:
            if self._grace:
                self._freshness.wakes_at = self._grace.due_at
                if self.current_at >= self._freshness.wakes_at:
                    return self._grace.next_expiry()
            with contextlib.suppress(Due):
                change = yield from self._freshness.observe(watching.next())
                return (yield from self._completed(change)) if isinstance(change, Resync) else change

    def _completed(self, present: Resync) -> Flow[Resync]:
        has_waited = isinstance(self.error, Unavailable)
        self._freshness.heard(after_error=has_waited)
        return (yield from self._grace.complete(present, has_waited=has_waited)) if self._grace else present

    def _set_scope(self, scope: str) -> None:
        self._scope = scope
        self._grace = grace = Grace(self._session, scope) if self._expires else None
        self._freshness = Freshness(self._session, scope.rstrip("/"), grace.note_outage if grace else lambda _: None)

    def _read_permitted(self) -> Flow[Resync]:
        """Read as much as the user may read at present. In v2, the permission `/a/*` covers `/a/`, but not `/a`."""
        parent = self.directory.rstrip("/")
        scopes = [self.directory, f"{parent}/"]
        if self._fallback:
            scopes.append(f"{parent}/{self._fallback}/")
        for scope in scopes[:-1]:
            with contextlib.suppress(PermissionDenied):
                return (yield from self._read(scope))
        return (yield from self._read(scopes[-1]))

    def _read(self, scope: str) -> Flow[Resync]:
        self._read_at = asked = now()
        watching = Watching(self._session, scope, recursive=True, after=0)
        present = yield from watching.restart(read_files(self._session, scope))
        if scope != self._scope:
            self._set_scope(scope)
        self._watching = watching
        present = yield from self._completed(present)
        self._freshness.expects(asked, present.index)
        self.error = None
        return present
