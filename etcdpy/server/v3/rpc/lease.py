"""The service Lease (etcd 3.5, v3rpc/lease.go).

A lease has no owner, and only its keys protect it. While it has none, any user who knows its id may revoke it. The
agent's applications must keep to their prefixes, so they are not told such ids. One that only reads finds ids in the
keys of others, so it revokes nothing."""

from __future__ import annotations

import math
import secrets
from collections.abc import Generator
from typing import Final

from etcdpy.base.protocol.kinds import Fields
from etcdpy.base.protocol.methods import Who
from etcdpy.server.cluster_service import awaited
from etcdpy.server.login.applications import application_of
from etcdpy.server.process.scheduler import SMALL
from etcdpy.server.sorting import sorted_in_steps
from etcdpy.server.v3.checks import check
from etcdpy.server.v3.commands import LeaseGrant, LeaseRevoke, PermissionKind
from etcdpy.server.v3.errors import DENIED, RequestError
from etcdpy.server.v3.rpc.access import Access
from etcdpy.server.v3.rpc.call import Call
from etcdpy.server.v3.rpc.keep_alive import KeepAlive
from etcdpy.server.v3.rpc.late_grants import while_granting
from etcdpy.server.v3.service import Service
from etcdpy.server.v3.state_machine import check_lease

_ELECTION_TIMEOUTS: Final = 1.5
"""The shortest TTL. With a shorter one, leases would end at each change of the leader."""

LEASE_BYTES: Final = 64
"""etcd adds this when it compares the size of the store with the quota."""

LISTED_BYTES: Final = 300
"""The memory for a lease in a list, and at most for a key."""


class Leases:
    def __init__(self, service: Service, access: Access, keep_alive: KeepAlive, election_timeout_ms: int) -> None:
        self._service = service
        self._access = access
        self._keep_alive = keep_alive
        self._shortest_ttl = math.ceil(_ELECTION_TIMEOUTS * election_timeout_ms / 1000)

    async def grant(self, request: Fields, call: Call) -> Fields:
        self._access.authorize(Who.USERS, call)  # also for the service Lock
        id, ttl = request.get("ID", 0), request.get("TTL", 0)
        while not id:
            id = secrets.randbits(63)
        if not self._service.quota.has_space(LEASE_BYTES):
            await awaited(self._service.refuse_without_space)
        grant = LeaseGrant(id, max(ttl, self._shortest_ttl))
        check(grant)
        async with while_granting(self._keep_alive, id, call):
            revision, lease = await self._access.write(grant, call)
        return {"header": self._service.header(revision), "ID": lease.id, "TTL": lease.ttl}

    async def revoke(self, request: Fields, call: Call) -> Fields:
        if (user := self._application_user(call)) and not self._service.machine.auth.may_write_any_key(user):
            raise RequestError(DENIED)
        applied = await self._access.write(LeaseRevoke(request.get("ID", 0)), call)
        return {"header": self._service.header(applied.revision)}

    async def time_to_live(self, request: Fields, call: Call) -> Fields:
        """An unknown lease gets the TTL -1."""
        id, with_keys = request.get("ID", 0), request.get("keys", False)
        if with_keys:
            lease = self._service.machine.store.keys.leases.get(id)
            await call.work.room_for_response(LISTED_BYTES * len(lease.keys) if lease else 0)
        return await call.work.finish(self._time_to_live(id, with_keys, call), SMALL)

    def _time_to_live(self, id: int, with_keys: bool, call: Call) -> Generator[None, None, Fields]:
        self._access.authorize(Who.USERS, call)
        if with_keys:
            self._check_keys(id, call, PermissionKind.READ)
        lease = self._service.machine.store.keys.leases.get(id)
        if lease is None:
            return {"header": self._service.header(), "ID": id, "TTL": -1}
        return {
            "header": self._service.header(),
            "ID": id,
            "TTL": self._service.machine.remaining_seconds(lease, self._service.cluster.node.now_ns()),
            "grantedTTL": lease.ttl,
            "keys": (yield from sorted_in_steps(list(lease.keys), bytes)) if with_keys else (),
        }

    async def leases(self, request: Fields, call: Call) -> Fields:
        await call.work.room_for_response(LISTED_BYTES * len(self._service.machine.store.keys.leases))
        return await call.work.finish(self._leases(call), SMALL)

    def _leases(self, call: Call) -> Generator[None, None, Fields]:
        listed: list[Fields] = []
        leases, sees_empty = self._service.machine.store.keys.leases, not self._application_user(call)
        for ids in leases.slices_by_deadline():
            self._access.authorize(Who.USERS, call)
            for id in ids:
                self._check_keys(id, call, PermissionKind.READ)
            listed += [{"ID": id} for id in ids if sees_empty or ((lease := leases.get(id)) and lease.keys)]
            yield None
        return {"header": self._service.header(), "leases": listed}

    def _application_user(self, call: Call) -> str:
        """Empty for all other callers."""
        user = self._access.name_of(call) if call.common_name else ""
        return user if user and application_of(user) else ""

    def _check_keys(self, id: int, call: Call, kind: int) -> None:
        """Raises RequestError unless the client may use all keys of the lease."""
        check_lease(self._service.machine, id, self._access.caller(call), kind)
