"""The service Maintenance (etcd 3.5, v3rpc/maintenance.go)."""

from __future__ import annotations

from typing import Final

from cluster.errors import ClusterError
from etcdpy.etcd_version import ETCD_VERSION
from etcdpy.v3.commands import Alarm
from etcdpy.v3.errors import BAD_TRANSFEREE, INVALID_ARGUMENT, NO_LEADER, NOT_LEADER, UNKNOWN, ErrorKind, RequestError
from etcdpy.v3.gateway.json_codec import Fields
from etcdpy.v3.service import Service, as_request_error, in_portions
from etcdpy.v3.state_machine import alarm_name

GET: Final = 0
ACTIVATE: Final = 1
DEACTIVATE: Final = 2
HASHED_AT_ONCE: Final = 2000
"""The number of keys in a portion. Between two portions, other clients are served."""


class Maintenance:
    """With authentication, most of these methods are only for administrators."""

    def __init__(self, service: Service) -> None:
        self._service = service

    async def alarm(self, request: Fields, token: str | None) -> Fields:
        action, member, kind = request.get("action", GET), request.get("memberID", 0), request.get("alarm", 0)
        machine = self._service.machine
        if action not in (GET, ACTIVATE, DEACTIVATE):
            raise RequestError(ErrorKind(INVALID_ARGUMENT, f"etcdserver: unknown alarm action {action}"))
        if action == GET:
            self._service.require_user(token)
            await self._service.confirm()
            alarms = sorted(one for one in machine.alarms if not kind or one[1] == kind)
        else:
            self._check_administrator(token)
            alarms = await self._service.write(Alarm(action == ACTIVATE, member, kind))
        listed = [{"memberID": one[0], "alarm": one[1]} for one in alarms]
        return {"header": self._service.header(), "alarms": listed}

    async def status(self, request: Fields, token: str | None) -> Fields:
        """Also answered by a member without a leader."""
        self._service.require_user(token)
        node, machine = self._service.cluster.node, self._service.machine
        status, keys = node.status, machine.store.keys
        errors = [] if status.lead else [NO_LEADER.message]
        errors += [f"memberID:{member} alarm:{alarm_name(kind)} " for member, kind in sorted(machine.alarms)]
        return {
            "header": self._service.header(),
            "version": ETCD_VERSION,
            "dbSize": self._service.quota.used_bytes(),
            "leader": status.lead,
            "raftIndex": status.raft_index,
            "raftTerm": node.term,
            "raftAppliedIndex": status.applied_index,
            "errors": errors,
            "dbSizeInUse": self._service.quota.used_bytes() - keys.bytes + keys.living_bytes,
            "isLearner": self._service.is_learner,
        }

    async def defragment(self, request: Fields, token: str | None) -> Fields:
        """There is nothing to do: the store is in memory."""
        self._check_maintainer(token)
        return {}

    async def hash(self, request: Fields, token: str | None) -> Fields:
        answer = await self.hash_kv({}, token)
        return {"header": answer["header"], "hash": answer["hash"]}

    async def hash_kv(self, request: Fields, token: str | None) -> Fields:
        """The hash is the same on all members. It differs from that of etcd."""
        self._check_maintainer(token)
        header = self._service.header()
        state = self._service.machine.store.hash(request.get("revision", 0))
        await in_portions(lambda: state.step(HASHED_AT_ONCE))
        return {"header": header, "hash": state.value, "compact_revision": state.compacted}

    async def move_leader(self, request: Fields, token: str | None) -> Fields:
        """Returns when the other member leads."""
        self._check_administrator(token)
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

    def _check_administrator(self, token: str | None) -> None:
        self._service.machine.auth.check_administrator(self._service.identify(token))

    def _check_maintainer(self, token: str | None) -> None:
        """The same check, for the methods in which etcd answers with its internal error."""
        try:
            self._check_administrator(token)
        except RequestError as refusal:
            raise RequestError(ErrorKind(UNKNOWN, str(refusal).replace("etcdserver:", "auth:"))) from None
