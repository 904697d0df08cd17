"""Keeps a new lease alive until its client has it.

The TTL runs from the moment at which the leader applies a grant. A follower with a slow disk responds much later.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from functools import partial
from typing import Final

from cluster.errors import RequestTimeout
from etcdpy.server.cluster_service import awaited
from etcdpy.server.v3.errors import RequestError
from etcdpy.server.v3.rpc.call import Call
from etcdpy.server.v3.rpc.keep_alive import KeepAlive
from etcdpy.server.v3.service import as_request_error

LATE_GRANT_SECONDS: Final = 0.1
"""A follower renews the lease of a grant that has taken longer."""


class _Renewer:
    """Renews the lease after each election timeout. A closure that restarts its own timer would be a cycle."""

    def __init__(self, keep_alive: KeepAlive, id: int, call: Call) -> None:
        self._keep_alive, self._id, self._call = keep_alive, id, call
        self._start_timer()

    def _start_timer(self) -> None:
        self.timer = asyncio.get_running_loop().call_later(self._keep_alive.election_seconds, self._renew)

    def _renew(self) -> None:
        self._start_timer()
        leases = self._keep_alive.service.machine.store.keys.leases
        if leases.get(self._id) is None:  # otherwise, it is another client's
            with contextlib.suppress(RequestError):
                self._keep_alive.renew_as_follower(self._id, self._call, lambda result: None)


@contextlib.asynccontextmanager
async def while_granting(keep_alive: KeepAlive, id: int, call: Call) -> AsyncIterator[None]:
    """Raises RequestError if the lease has ended nevertheless."""
    loop = asyncio.get_running_loop()
    begun, renewer = loop.time(), _Renewer(keep_alive, id, call)
    try:
        yield
    finally:
        renewer.timer.cancel()
    if loop.time() - begun > LATE_GRANT_SECONDS:
        renewed = None
        with contextlib.suppress(RequestError, TimeoutError):  # a renewal that still waits keeps the lease, too
            async with asyncio.timeout(keep_alive.election_seconds):
                renewed = await awaited(partial(keep_alive.renew_as_follower, id, call))
        if renewed is not None and not renewed.ttl:
            raise as_request_error(RequestTimeout())
