"""The service Lease (etcd 3.5, v3rpc/lease.go)."""

from __future__ import annotations

import math
import secrets
from typing import Final

from etcdpy.cluster_service import awaited
from etcdpy.v3.checks import check
from etcdpy.v3.commands import LeaseGrant, LeaseRevoke, PermissionKind
from etcdpy.v3.gateway.json_codec import Fields
from etcdpy.v3.service import Service

_ELECTION_TIMEOUTS: Final = 1.5
"""The shortest TTL. With a shorter one, leases would end at each change of the leader."""


class Leases:
    def __init__(self, service: Service, election_timeout_ms: int) -> None:
        self._service = service
        self._shortest_ttl = math.ceil(_ELECTION_TIMEOUTS * election_timeout_ms / 1000)

    async def grant(self, request: Fields, token: str | None) -> Fields:
        id, ttl = request.get("ID", 0), request.get("TTL", 0)
        while not id:
            id = secrets.randbits(63)
        if not self._service.quota.has_space():
            await awaited(self._service.refuse_without_space)
        caller = self._service.require_user(token)
        grant = LeaseGrant(id, max(ttl, self._shortest_ttl))
        check(grant)
        lease = await self._service.write(grant, caller)
        return {"header": self._service.header(), "ID": lease.id, "TTL": lease.ttl}

    async def revoke(self, request: Fields, token: str | None) -> Fields:
        caller = self._service.require_user(token)
        await self._service.write(LeaseRevoke(request.get("ID", 0)), caller)
        return {"header": self._service.header()}

    async def keep_alive(self, request: Fields, token: str | None) -> Fields:
        """An unknown lease gets the TTL 0. As in etcd, the revision is that before the renewal."""
        id, header = request.get("ID", 0), self._service.header()
        if self._service.machine.auth.enabled:
            await self._service.confirm()
        self._check_keys(id, token, PermissionKind.WRITE)
        return {"header": header, "ID": id, "TTL": await self._service.renew_lease(id)}

    async def time_to_live(self, request: Fields, token: str | None) -> Fields:
        """An unknown lease gets the TTL -1."""
        id, with_keys = request.get("ID", 0), request.get("keys", False)
        await self._service.confirm()
        self._service.require_user(token)
        if with_keys:
            self._check_keys(id, token, PermissionKind.READ)
        lease = self._service.machine.store.keys.leases.get(id)
        if lease is None:
            return {"header": self._service.header(), "ID": id, "TTL": -1}
        return {
            "header": self._service.header(),
            "ID": id,
            "TTL": lease.remaining_seconds(
                0 if self._service.machine.is_stopped else self._service.cluster.node.now_ns()
            ),
            "grantedTTL": lease.ttl,
            "keys": sorted(lease.keys) if with_keys else (),
        }

    async def leases(self, request: Fields, token: str | None) -> Fields:
        await self._service.confirm()
        self._service.require_user(token)
        leases = self._service.machine.store.keys.leases
        for lease in leases:
            self._check_keys(lease.id, token, PermissionKind.READ)
        return {"header": self._service.header(), "leases": [{"ID": id} for id in leases.by_deadline()]}

    def _check_keys(self, id: int, token: str | None, kind: int) -> None:
        """Raises RequestError unless the client may use all keys of the lease."""
        auth = self._service.machine.auth
        caller = self._service.require_user(token)
        lease = self._service.machine.store.keys.leases.get(id)
        if caller is None or lease is None or auth.is_administrator(caller.user):
            return
        for key in sorted(lease.keys):
            auth.check(caller, key, b"", kind)
