"""Leases of the v3 API (etcd's API guarantees; etcd 15247): a lease that nobody revokes lives for its TTL in true time
after the request of each acknowledged grant or renewal, with the same allowances as in `ttl.py`. A lease has exactly
the living keys that name it, so its keys end with it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from cluster.state_machine import Position
from etcdpy.server.v3.commands import Op

from .ttl import SECOND, earliest_end

NAME = "v3 leases"


class V3Leases:
    """`_alive` has the leases at `_index`, the highest applied one. `_promised` has the request's time and the TTL of
    the last acknowledged grant or renewal."""

    def __init__(self, watch: Any) -> None:
        self._watch = watch
        self._world = watch.world
        self._index = 0
        self._alive: set[int] = set()
        self._expired_at: dict[int, int] = {}
        self._promised: dict[int, tuple[int, int]] = {}

    def v3_applied(self, member: Any, commands: Sequence[Any], position: Position) -> None:
        keys = member.v3.store.keys
        attached = {(key, lease.id) for lease in keys.leases for key in lease.keys}
        naming = {(record.key, record.lease) for record in keys.living.values() if record.lease}
        if attached != naming:
            self._world.fail(NAME, f"the leases of {member} have {attached}, but its keys have {naming}")
        if position.raft_index > self._index:
            alive = {lease.id for lease in keys.leases}
            revoked = {command[0] for command in commands if command[-1] == Op.LEASE_REVOKE}
            for id_ in sorted(self._alive - alive - revoked):
                self._expired_at[id_] = self._world.now
                self._check(id_)
            self._index, self._alive = position.raft_index, alive

    def v3_answered(self, command: Any, asked_ns: int, result: Any) -> None:
        if isinstance(result, Exception) or command[-1] not in (Op.LEASE_GRANT, Op.LEASE_RENEW):
            return
        promises = [command[:2]] if command[-1] == Op.LEASE_GRANT else zip(command[0], result, strict=True)
        for id_, ttl in promises:
            if ttl:
                self._promised[id_] = max(self._promised.get(id_, (0, 0)), (asked_ns, ttl * SECOND))
                self._check(id_)

    def _check(self, id_: int) -> None:
        if id_ in self._expired_at and id_ in self._promised:
            early = earliest_end(self._watch, *self._promised[id_]) - self._expired_at[id_]
            if early > 0:
                self._world.fail(NAME, f"lease {id_} expired {early / SECOND:.3f} s early")
