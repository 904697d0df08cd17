"""What all services of the v3 API need of the cluster: headers, the ReadIndex, and its version.

All functions raise RequestError. Its text is that of etcd, because clients recognise errors by it.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator
from typing import Any, Final

from cluster.errors import (
    Cancelled,
    LearnerNotReady,
    NotCapable,
    NotEnoughStartedMembers,
    RequestTooLarge,
    TooManyRequests,
    Unhealthy,
    text_for_clients,
)
from cluster.members.cluster_version import Version
from etcdpy.base.protocol.kinds import Fields
from etcdpy.server.cluster_service import ClusterService, awaited
from etcdpy.server.process.errors import WorkEnded
from etcdpy.server.process.scheduler import LARGE
from etcdpy.server.process.work import Cancellable, Work
from etcdpy.server.quota import Quota
from etcdpy.server.v3.commands import Alarm, AlarmKind
from etcdpy.server.v3.errors import (
    CANCELED,
    LEARNER_NOT_READY,
    NO_SPACE,
    NOT_CAPABLE,
    REQUEST_TOO_LARGE,
    UNAVAILABLE,
    UNKNOWN,
    ErrorKind,
    RequestError,
)
from etcdpy.server.v3.state_machine import VersionedStateMachine

FIRST_VERSION: Final = Version(0, 2)
"""Older members don't know the commands of this API."""

START_SECONDS: Final = 3.0
POLL_SECONDS: Final = 0.02


class Service:
    def __init__(self, cluster: ClusterService, machine: VersionedStateMachine, quota: Quota) -> None:
        self.cluster = cluster
        self.machine = machine
        self.quota = quota
        self._member_id = cluster.node.status.member_id
        self._is_capable = False
        self._first_refusal_at = 0.0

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
        """A new cluster commits its version after its first election, and an upgraded one a moment after its last
        member has started. So requests wait for these. Raises RequestError."""
        if not self.is_capable:
            await self.confirm()
        while not self.is_capable:
            self._first_refusal_at = self._first_refusal_at or time.monotonic() + START_SECONDS
            if time.monotonic() > self._first_refusal_at:
                raise RequestError(NOT_CAPABLE)
            await asyncio.sleep(POLL_SECONDS)

    def read_index(self, done: Callable[[RequestError | None], None]) -> Cancellable | None:
        """Calls `done` when this member has applied everything that was committed before this call."""
        return self.cluster.node.read_index(lambda failure: done(result_of(failure)))

    async def confirm(self) -> None:
        await awaited(self.read_index)

    def refuse_without_space(self, done: Callable[[RequestError], None]) -> None:
        """Raises the alarm for all members first."""
        alarm = Alarm(True, self._member_id, AlarmKind.NOSPACE)
        self.cluster.node.propose(alarm, lambda _: done(RequestError(NO_SPACE)))

    def read_in_steps(
        self, work: Work, revision: int, steps: Iterator[object], done: Callable[[Any], object], kind: int = LARGE
    ) -> None:
        """Like `Work.start`. The store keeps all revisions from this one on until the steps end."""
        store = self.machine.store
        store.pin(revision)

        def unpin(result: Any) -> None:
            store.unpin(revision)
            done(result)

        work.start(steps, unpin, kind)

    async def trimmed(self, revision: int) -> None:
        """Returns when `Trimming` has freed the memory of a compaction at this revision."""
        store = self.machine.store
        store.trim_waiters += 1
        try:
            while not store.is_trimmed(revision):  # noqa: ASYNC110
                await asyncio.sleep(POLL_SECONDS)
        finally:
            store.trim_waiters -= 1


def result_of(result: Any) -> Any:
    return as_request_error(result) if isinstance(result, Exception) else result


def as_request_error(failure: Exception) -> RequestError:
    match failure:
        case RequestError():
            return failure
        case WorkEnded() | Cancelled():
            return RequestError(CANCELED)
        case NotCapable():
            return RequestError(NOT_CAPABLE)
        case Unhealthy():
            return RequestError(ErrorKind(UNAVAILABLE, text_for_clients(failure)))
        case NotEnoughStartedMembers() | TooManyRequests():  # in etcd, these have no code
            return RequestError(ErrorKind(UNKNOWN, text_for_clients(failure)))
        case LearnerNotReady():
            return RequestError(LEARNER_NOT_READY)
        case RequestTooLarge():
            return RequestError(REQUEST_TOO_LARGE)
    return RequestError(ErrorKind(UNAVAILABLE, text_for_clients(failure)))
