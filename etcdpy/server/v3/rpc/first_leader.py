"""Lets calls wait until a member that has just started has its first leader.

etcd serves no client before that. We open the port earlier, so that an operator gets a status and a snapshot from the
last survivor. But clients rely on etcd's silence: Go's client opens its watches again right after a restart, and takes
the response "no leader" as final.

So a call that could only fail now waits, without a timeout of the server. `admission.py` decides which calls these are.
The wait ends early if the client leaves, its deadline passes, or the member stops.
"""

from __future__ import annotations

import asyncio
import logging
import sys
from functools import partial
from typing import Any, Final

from cluster.process.log_limit import LogLimit
from etcdpy.server.cluster_service import Node
from etcdpy.server.process.limited_warnings import REPEAT_SECONDS
from etcdpy.server.process.record import REFUSALS
from etcdpy.server.process.work import Work, resolve
from etcdpy.server.v3.errors import CANCELED, UNAVAILABLE, ErrorKind, RequestError

log = logging.getLogger(__name__)

MAX_BYTES = 128 << 20
"""For all waiting calls together."""
CALL_BYTES: Final = 8 << 10
"""About the memory of a call with its task, without its request."""
POLL_SECONDS: Final = 0.01

TOO_MANY_WAIT: Final = ErrorKind(UNAVAILABLE, "etcdserver: too many requests wait for the first leader")
"""Go's client opens a watch again after this code."""


class FirstLeader:
    """The calls that wait, and their memory."""

    def __init__(self, node: Node) -> None:
        self._has_come = node.status.lead != 0
        self._node = node
        self._sizes: dict[Wait, int] = {}  # in the order of arrival
        self._total_bytes = 0
        self._timer: asyncio.TimerHandle | None = None
        self._log_limit = LogLimit(REPEAT_SECONDS, 2)

    def has_come(self) -> bool:
        self._has_come = self._has_come or self._node.status.lead != 0 or self._node.leader_changes > 0
        return self._has_come

    def begin_wait(self, work: Work, request: Any) -> Wait:
        wait = Wait(self, work)
        self._sizes[wait] = 0
        self.charge(wait, CALL_BYTES + _memory_of(request))
        work.cancel_at_end(wait)
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(POLL_SECONDS, self._poll)
        if self._log_limit.passes("waits"):
            log.info("v3 requests wait until this member has a leader", extra={"fields": work.share.log_fields()})
        return wait

    def charge(self, wait: Wait, size: int) -> None:
        """Adds to the memory of a call that still waits. Above the limit, the call is refused."""
        self._sizes[wait] += size
        self._total_bytes += size
        if self._total_bytes > MAX_BYTES:
            REFUSALS["memory"] += 1
            if self._log_limit.passes("refused"):
                fields = {"waiting": len(self._sizes), **wait.work.share.log_fields()}
                log.warning("v3 request refused: too many wait for the first leader", extra={"fields": fields})
            self.release(wait, TOO_MANY_WAIT)

    def release(self, wait: Wait, error: ErrorKind | None) -> None:
        if wait in self._sizes:
            self._total_bytes -= self._sizes.pop(wait)
            wait.end(error)

    def release_all(self, error: ErrorKind | None) -> None:
        for wait in list(self._sizes):
            self.release(wait, error)

    def _poll(self) -> None:
        if self.has_come():
            self.release_all(None)
        self._timer = asyncio.get_running_loop().call_later(POLL_SECONDS, self._poll) if self._sizes else None


class Wait:
    """The wait of one call. Meanwhile its work is endless, so it doesn't delay a stop."""

    def __init__(self, first_leader: FirstLeader, work: Work) -> None:
        self.work = work
        self.has_ended = False
        self._first_leader = first_leader
        self._was_endless = work.is_endless
        self._error: asyncio.Future[ErrorKind | None] = asyncio.get_running_loop().create_future()
        work.make_endless()

    async def finished(self) -> None:
        """Returns when the call may begin. Raises RequestError."""
        if (error := await self._error) is not None:
            raise RequestError(error)

    def add_request(self, request: Any) -> None:
        """Counts the memory of a request that a stream keeps for later."""
        self._first_leader.charge(self, _memory_of(request))

    def cancel(self) -> None:
        self._first_leader.release(self, CANCELED)

    def end(self, error: ErrorKind | None) -> None:
        """Thousands of calls may go on together, so each does it in its client's turn."""
        self.has_ended = True
        self.work.is_endless = self._was_endless
        if error is None:
            self.work.share.wake(partial(resolve, self._error, None))
        else:
            resolve(self._error, error)


def _memory_of(value: Any) -> int:
    parts = list(value.values()) if isinstance(value, dict) else value
    return sys.getsizeof(value) + (sum(map(_memory_of, parts)) if isinstance(parts, (list, tuple)) else 0)
