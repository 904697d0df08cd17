"""Executes requests of the v3 API, without HTTP: reads come from the store, and writes go through the log.

All functions raise RequestError. Its text is that of etcd, because clients recognise errors by it.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any, Final

from cluster.errors import NotCapable, RequestTooLarge
from cluster.members.cluster_version import Version
from etcdpy.cluster_service import ClusterService, awaited
from etcdpy.quota import Quota
from etcdpy.v3.auth.tokens import caller_of
from etcdpy.v3.commands import Alarm, AlarmKind, Caller, Command, LeaseRenew, OnBehalf
from etcdpy.v3.errors import (
    NO_SPACE,
    NOT_CAPABLE,
    REQUEST_TOO_LARGE,
    UNAVAILABLE,
    ErrorKind,
    RequestError,
)
from etcdpy.v3.schema.kinds import Fields
from etcdpy.v3.state_machine import VersionedStateMachine
from etcdpy.v3.upkeep import TRIMMED_AT_ONCE

FIRST_VERSION: Final = Version(0, 2)
"""Older members don't know the commands of this API."""

START_SECONDS: Final = 3.0
POLL_SECONDS: Final = 0.02

RENEWAL_SECONDS: Final = 0.01
"""Renewals of leases wait for others, because thousands of clients may send them."""


class Service:
    def __init__(self, cluster: ClusterService, machine: VersionedStateMachine, quota: Quota) -> None:
        self.cluster = cluster
        self.machine = machine
        self.quota = quota
        self._member_id = cluster.node.status.member_id
        self._is_capable = False
        self._first_refusal_at = 0.0
        self._renewals: dict[int, list[asyncio.Future[int]]] = {}

    def header(self, revision: int = 0) -> Fields:
        """The header of an answer. Revision 0 means the present one."""
        return {
            "cluster_id": self.cluster.node.membership.cluster_id,
            "member_id": self._member_id,
            "revision": revision or self.machine.store.revision,
            "raft_term": self.cluster.node.term,
        }

    def header_without_revision(self) -> Fields:
        return {**self.header(), "revision": 0}

    @property
    def is_learner(self) -> bool:
        own = self.cluster.node.membership.get(self._member_id)
        return own is not None and own.is_learner

    @property
    def is_capable(self) -> bool:
        """Whether there are no members of an older version. A new cluster needs a moment to find out."""
        if not self._is_capable:
            self._is_capable = Version.parse(self.cluster.node.cluster_version) >= FIRST_VERSION
        return self._is_capable

    async def check_version(self) -> None:
        """The first requests wait a moment until `is_capable`. Raises RequestError."""
        while not self.is_capable:
            self._first_refusal_at = self._first_refusal_at or time.monotonic() + START_SECONDS
            if time.monotonic() > self._first_refusal_at:
                raise RequestError(NOT_CAPABLE)
            await asyncio.sleep(POLL_SECONDS)

    def identify(self, token: str | None) -> Caller | None:
        """The user with this token. None while authentication is off, and for clients without a token."""
        return caller_of(self.machine.auth, token)

    def propose(self, command: Command, caller: Caller | None, done: Callable[[Any], None]) -> None:
        """Replicates the command. `done` gets its result as soon as this member has applied it, or a RequestError."""
        full: Command = command if caller is None else OnBehalf(caller, command)
        self.cluster.node.propose(full, lambda result: done(_result(result)))

    async def write(self, command: Command, caller: Caller | None = None) -> Any:
        return await awaited(lambda done: self.propose(command, caller, done))

    def read_index(self, done: Callable[[RequestError | None], None]) -> None:
        """Calls `done` when this member has applied everything that was committed before this call."""
        self.cluster.node.read_index(lambda failure: done(_result(failure)))

    async def confirm(self) -> None:
        await awaited(self.read_index)

    def refuse_without_space(self, done: Callable[[RequestError], None]) -> None:
        """Raises the alarm for all members first."""
        alarm = Alarm(True, self._member_id, AlarmKind.NOSPACE)
        self.propose(alarm, None, lambda _: done(RequestError(NO_SPACE)))

    async def trimmed(self) -> None:
        """Returns when the memory of compacted versions is free."""
        await in_portions(lambda: self.machine.store.trim(TRIMMED_AT_ONCE))

    async def renew_lease(self, id: int) -> int:
        """Returns its TTL, or 0 if there is no such lease."""
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        if not self._renewals:
            asyncio.get_running_loop().call_later(RENEWAL_SECONDS, self._renew)
        self._renewals.setdefault(id, []).append(future)
        return await future

    def _renew(self) -> None:
        waiting, self._renewals = self._renewals, {}

        def done(result: Any) -> None:
            for place, futures in enumerate(waiting.values()):
                for future in futures:
                    if future.done():
                        continue
                    if isinstance(result, Exception):
                        future.set_exception(as_request_error(result))
                    else:
                        future.set_result(result[place])

        self.cluster.node.propose(LeaseRenew(list(waiting)), done)


async def in_portions(step: Callable[[], bool]) -> None:
    """Calls `step` until it returns False. In between, other clients are served."""
    while True:
        if not step():
            return
        await asyncio.sleep(0)


def _result(result: Any) -> Any:
    return as_request_error(result) if isinstance(result, Exception) else result


def as_request_error(failure: Exception) -> RequestError:
    match failure:
        case RequestError():
            return failure
        case NotCapable():
            return RequestError(NOT_CAPABLE)
        case RequestTooLarge():
            return RequestError(REQUEST_TOO_LARGE)
    return RequestError(ErrorKind(UNAVAILABLE, str(failure)))
