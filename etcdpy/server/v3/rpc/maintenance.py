"""The service Maintenance (etcd 3.7, v3rpc/maintenance.go)."""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Callable, Generator, Iterator
from functools import partial
from typing import Any, Final, TypeAlias

from cluster.errors import ClusterError, NoSpace
from etcdpy.base.protocol.kinds import Fields
from etcdpy.base.protocol.methods import Who
from etcdpy.server.cluster_service import awaited
from etcdpy.server.etcd_version import ETCD_VERSION, MIXED_CLUSTER_VERSION
from etcdpy.server.histogram import DEFRAGMENT_BUCKETS, HASH_BUCKETS, Histogram
from etcdpy.server.v3.commands import Alarm
from etcdpy.server.v3.errors import (
    BAD_TRANSFEREE,
    FAILED_PRECONDITION,
    INVALID_ARGUMENT,
    NO_LEADER,
    NOT_LEADER,
    ErrorKind,
    RequestError,
)
from etcdpy.server.v3.rpc.access import Access
from etcdpy.server.v3.rpc.call import Call
from etcdpy.server.v3.service import Service, as_request_error
from etcdpy.server.v3.state_machine import alarm_name
from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.state_hash import StateHash

KvHash: TypeAlias = Callable[[Keyspace, int], Generator[None, None, int]]
"""Calculates etcd's hash up to a revision, in steps."""

GET: Final = 0
ACTIVATE: Final = 1
DEACTIVATE: Final = 2
CANCEL_DOWNGRADE: Final = 2
HASHED_AT_ONCE: Final = 2000
"""The number of keys in a portion. Between two portions, other clients are served."""

EMPTY_BYTES: Final = 20_480
"""The size of etcd's empty database. Clients divide by the sizes, and take 0 for an error."""

WRONG_DOWNGRADE_FORMAT: Final = ErrorKind(INVALID_ARGUMENT, "etcdserver: wrong downgrade target version format")
INVALID_DOWNGRADE_TARGET: Final = ErrorKind(INVALID_ARGUMENT, "etcdserver: invalid downgrade target version")
NO_DOWNGRADE: Final = ErrorKind(FAILED_PRECONDITION, "etcdserver: no inflight downgrade job")


class Maintenance:
    def __init__(self, service: Service, access: Access, kv_hash: KvHash) -> None:
        self.defragmentations = Histogram(DEFRAGMENT_BUCKETS)
        self.hashes = Histogram(HASH_BUCKETS)
        self.kv_hashes = Histogram(HASH_BUCKETS)
        self._kv_hash = kv_hash
        self._hashing = asyncio.Lock()  # each hash needs memory for a list of all versions
        self._service = service
        self._access = access

    async def alarm(self, request: Fields, call: Call) -> Fields:
        action, member, kind = request.get("action", GET), request.get("memberID", 0), request.get("alarm", 0)
        machine = self._service.machine
        if action not in (GET, ACTIVATE, DEACTIVATE):
            raise RequestError(ErrorKind(INVALID_ARGUMENT, f"etcdserver: unknown alarm action {action}"))
        if action == GET:
            revision, alarms = (
                machine.store.revision,
                sorted(one for one in machine.alarms if not kind or one[1] == kind),
            )
        else:
            self._access.authorize(Who.ROOT, call)
            revision, alarms = await self._access.write(Alarm(action == ACTIVATE, member, kind), call)
        listed = [{"memberID": one[0], "alarm": one[1]} for one in alarms]
        return {"header": self._service.header(revision), "alarms": listed}

    async def status(self, request: Fields, call: Call) -> Fields:
        """Also answered by a member without a leader."""
        node, machine = self._service.cluster.node, self._service.machine
        status, size = node.status, max(self._service.quota.used_bytes(), EMPTY_BYTES)
        errors = [] if status.lead else [NO_LEADER.message]
        errors += [NoSpace.text + node.disk.shortage] if node.disk.lacks_space else []
        errors += [f"memberID:{member} alarm:{alarm_name(kind)} " for member, kind in sorted(machine.alarms)]
        return {
            "header": self._service.header(),
            "version": ETCD_VERSION,
            "dbSize": size,
            "leader": status.lead,
            "raftIndex": status.raft_index,
            "raftTerm": node.term,
            "raftAppliedIndex": status.applied_index,
            "errors": errors,
            "dbSizeInUse": size,  # tools take the difference for what Defragment would free
            "isLearner": self._service.is_learner,
            "storageVersion": self._service.cluster.etcd_version,
            "dbSizeQuota": self._service.quota.limit_bytes,
            "downgradeInfo": {},
        }

    async def defragment(self, request: Fields, call: Call) -> Fields:
        """Afterwards, as in etcd, the store's size and its files are without the compacted revisions."""
        begun = time.monotonic()
        await self._service.trimmed(self._service.machine.store.keys.compacted)
        try:
            await awaited(self._service.cluster.files.ask)
        except ClusterError as failure:
            raise as_request_error(failure) from None
        self.defragmentations.observe(time.monotonic() - begun)
        return {}

    async def hash(self, request: Fields, call: Call) -> Fields:
        header, begun = self._service.header(), time.monotonic()
        value = await self._own_hash(self._service.machine.store.hash(), call)
        self.hashes.observe(time.monotonic() - begun)
        return {"header": header, "hash": value}

    async def hash_kv(self, request: Fields, call: Call) -> Fields:
        """The hash is etcd's. While the cluster has members of version 0.4, it is theirs, so that all agree."""
        service, store = self._service, self._service.machine.store
        async with self._hashing:
            begun = time.monotonic()
            header, state = service.header(), store.hash(request.get("revision", 0))
            if service.cluster.etcd_version == MIXED_CLUSTER_VERSION:
                value = await self._own_hash(state, call)
            else:
                steps = self._kv_hash(store.keys, state.revision)
                value = await self._in_steps(steps, state.compacted, call)
        self.kv_hashes.observe(time.monotonic() - begun)
        return {"header": header, "hash": value, "compact_revision": state.compacted, "hash_revision": state.revision}

    async def _own_hash(self, state: StateHash, call: Call) -> int:
        await self._in_steps(iter(lambda: state.step(HASHED_AT_ONCE), False), state.revision, call)
        return state.value

    async def _in_steps(self, steps: Iterator[object], oldest: int, call: Call) -> Any:
        return await awaited(partial(self._service.read_in_steps, call.work, oldest, steps))

    async def move_leader(self, request: Fields, call: Call) -> Fields:
        """Returns when the other member leads."""
        node, target = self._service.cluster.node, request.get("targetID", 0)
        if not self._service.cluster.is_leader:
            raise RequestError(NOT_LEADER)
        if target not in node.membership.voters:
            raise RequestError(BAD_TRANSFEREE)
        if target != node.status.member_id:
            try:
                await self._service.cluster.transfer_leadership(target)
            except ClusterError as failure:
                raise as_request_error(failure) from None
        return {}

    async def downgrade(self, request: Fields, call: Call) -> Fields:
        """The data has no format of an older etcd, so no version is a valid target."""
        if request.get("action", 0) == CANCEL_DOWNGRADE:
            raise RequestError(NO_DOWNGRADE)
        is_version = re.fullmatch(r"\d+\.\d+(\.\d+([-+].+)?)?", request.get("version", ""))
        raise RequestError(INVALID_DOWNGRADE_TARGET if is_version else WRONG_DOWNGRADE_FORMAT)
