"""Leases. The client chooses their ids itself, so each step is idempotent, and is retried after a lost response."""

from __future__ import annotations

import os
from contextlib import suppress
from typing import Final

from etcdpy.base.protocol import methods
from etcdpy.base.protocol.status import RESOURCE_EXHAUSTED
from etcdpy.client.errors import EtcdError, KeyNotFound, LeaseLost, Unavailable, UnknownOutcome
from etcdpy.client.flow import Flow, now
from etcdpy.client.keys import checked_ttl
from etcdpy.client.recipes.keeping import Keeping, Phase
from etcdpy.client.v3.session import Request, Session
from etcdpy.client.v3.statuses import LEASE_EXISTS, LEASE_NOT_FOUND
from etcdpy.client.v3.values import LeaseOrId, lease_id

SHORTEST_REQUEST_SECONDS: Final = 1.0


def new_id() -> int:
    """Not from `random`, which programs may seed alike."""
    return int.from_bytes(os.urandom(8)) >> 1 or 1


def grant(session: Session, ttl: int, lease: int = 0, timeout: float | None = None) -> Flow[int]:
    lease = lease or new_id()
    fields = {"TTL": checked_ttl(ttl), "ID": lease}
    yield from session.ask(Request(methods.LEASE_GRANT, fields, repeated_success=LEASE_EXISTS), timeout)
    return lease


def renew(session: Session, lease: LeaseOrId, timeout: float | None = None) -> Flow[int | None]:
    try:
        response = yield from session.ask(Request(methods.LEASE_KEEP_ALIVE, {"ID": lease_id(lease)}), timeout)
    except LeaseLost:
        return None
    seconds: int = response.get("TTL", 0)
    return seconds if seconds > 0 else None


def time_to_live(session: Session, lease: LeaseOrId) -> Flow[int | None]:
    seconds: int = (yield from session.ask(Request(methods.LEASE_TIME_TO_LIVE, {"ID": lease_id(lease)}))).get("TTL", 0)
    return seconds if seconds >= 0 else None


def revoke(session: Session, lease: LeaseOrId, timeout: float | None = None, waits: bool = True) -> Flow[None]:
    request = Request(methods.LEASE_REVOKE, {"ID": lease_id(lease)}, repeated_success=LEASE_NOT_FOUND, waits=waits)
    yield from session.ask(request, timeout)


class Lease(Keeping):
    """A lease that lives as long as its owner renews it."""

    _session: Session

    def __init__(self, session: Session, ttl: int, wait: float | None = None) -> None:
        super().__init__(session, ttl, wait)
        self.id = new_id()

    @property
    def key(self) -> str:
        return f"lease {self.id:x}"

    def begin(self) -> Flow[None]:
        yield from self._grant(None)
        self._phase = Phase.HELD

    @property
    def _needs_removal(self) -> bool:
        """The lease may exist after a refused renewal, for example if only a lock's key was deleted."""
        return not self._is_discarded

    def withdraw(self, timeout: float) -> Flow[None]:
        return revoke(self._session, self.id, self._timeout(timeout), waits=False)

    def _timeout(self, seconds: float) -> float:
        """For a request that should end within these seconds, so that a silent member leaves time for the others."""
        return min(max(seconds, SHORTEST_REQUEST_SECONDS), self._session.timeout)

    def _grant(self, timeout: float | None) -> Flow[None]:
        asked = now()
        yield from grant(self._session, self._ttl, self.id, timeout)
        self._is_lost = False
        self._lives_from(asked)
        if now() >= self._refreshes_at:  # a failover took long
            yield from self._refresh_once()

    def _refresh(self) -> Flow[None]:
        try:
            yield from self._renew()
        except EtcdError as error:
            if error.code == RESOURCE_EXHAUSTED:  # "too many requests" says nothing about the lease
                raise Unavailable(error.message, reasons={}) from None
            raise

    def _renew(self) -> Flow[None]:
        if (yield from renew(self._session, self.id, self._timeout(self._every))) is None:
            raise LeaseLost("the lease has expired or was revoked", cause=self.key)

    def _remove(self) -> Flow[None]:
        try:
            yield from revoke(self._session, self.id, self._timeout(self._ttl))
        except LeaseLost:
            raise KeyNotFound("the lease has expired or was revoked", cause=self.key) from None
        except Unavailable as error:
            raise UnknownOutcome("the lease may have been revoked", cause=error.cause) from None

    def _abandon(self) -> Flow[None]:
        with suppress(EtcdError):  # its TTL removes it, too
            yield from self.withdraw(self._every)
