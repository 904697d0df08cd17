"""Combines all parts of the v3 API."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from etcdpy.cluster_service import ClusterService
from etcdpy.config.config import Config
from etcdpy.http.app import Route
from etcdpy.http.stream import Stream
from etcdpy.login.credentials import Credentials
from etcdpy.login.passwords import Passwords
from etcdpy.login.rate_limit import RateLimit
from etcdpy.login.verifier import Verifier
from etcdpy.process.audit_log import AuditLog
from etcdpy.quota import Quota
from etcdpy.v3.gateway import messages
from etcdpy.v3.gateway.gateway import Gateway, Limits, Method, direct_method, not_implemented
from etcdpy.v3.gateway.json_codec import Fields
from etcdpy.v3.gateway.messages import EMPTY, HEADER_ONLY, NAME, ROLE
from etcdpy.v3.gateway.single_keys import SingleKeys
from etcdpy.v3.rpc.audit import Audit
from etcdpy.v3.rpc.auth import Auth
from etcdpy.v3.rpc.cluster import Members
from etcdpy.v3.rpc.kv import Keys
from etcdpy.v3.rpc.lease import Leases
from etcdpy.v3.rpc.maintenance import Maintenance
from etcdpy.v3.rpc.watch import WatchStream
from etcdpy.v3.service import Service
from etcdpy.v3.state_machine import VersionedStateMachine

OLD_AND_NEW: Final = ("", "kv/")
"""Three lease methods have two paths, as in etcd: `lease/…` and `kv/lease/…`."""


class V3Api:
    """`routes` are for the client port. Create it in the running event loop."""

    def __init__(
        self,
        config: Config,
        cluster: ClusterService,
        machine: VersionedStateMachine,
        quota: Quota,
        v2_has_users: Callable[[], bool],
        v2_administrator: Callable[[Credentials], Awaitable[str | None]],
        audit_log: AuditLog | None,
    ) -> None:
        """`v2_administrator` returns None for clients that may not use this API, if v2 has users and v3 has none."""
        service = Service(cluster, machine, quota)
        self._passwords = Passwords(config.bcrypt_cost)
        clock = asyncio.get_running_loop().time
        leases = Leases(service, config.election_timeout_ms)

        def hash_of(name: str) -> str | None:
            """`name` is a `login_name`."""
            user = machine.auth.users.get(bytes.fromhex(name).decode())
            return (user.password_hash or None) if user else None

        def watch(requests: Sequence[Fields], token: str | None, may_use: Callable[[], bool]) -> Stream:
            progress_seconds = config.experimental_watch_progress_notify_interval
            return WatchStream(service, requests, token, may_use, config.max_request_bytes, progress_seconds)

        limits = Limits(config.max_request_bytes, config.max_txn_ops)
        audit = Audit(audit_log, service, v2_administrator) if audit_log else None
        gateway = Gateway(service, limits, v2_has_users, v2_administrator, watch, leases.keep_alive, audit)
        auth = Auth(service, self._passwords, Verifier(hash_of, self._passwords, RateLimit(clock)))
        methods = {
            **_keys(Keys(service, config.max_txn_ops), SingleKeys(service)),
            **_leases(leases),
            **_members(Members(service)),
            **_maintenance(Maintenance(service)),
            **_auth(auth),
        }
        self.routes: dict[str, Route] = gateway.routes(methods) if config.enable_grpc_gateway else {}
        self.prepare = gateway.prepare

    def close(self) -> None:
        self._passwords.close()


def _keys(keys: Keys, single: SingleKeys) -> dict[str, Method]:
    return {
        "kv/range": direct_method(
            messages.RANGE, messages.RANGE_ANSWER, keys.range, single.range, works_on_learners=True
        ),
        "kv/put": direct_method(messages.PUT, messages.PUT_ANSWER, keys.put, single.put),
        "kv/deleterange": direct_method(messages.DELETE_RANGE, messages.DELETE_RANGE_ANSWER, keys.delete_range),
        "kv/txn": direct_method(messages.TXN, messages.TXN_ANSWER, keys.txn),
        "kv/compaction": Method(messages.COMPACT, HEADER_ONLY, keys.compact),
    }


def _leases(leases: Leases) -> dict[str, Method]:
    revoke = Method(messages.LEASE_ID, HEADER_ONLY, leases.revoke)
    time_to_live = Method(messages.TIME_TO_LIVE, messages.TIME_TO_LIVE_ANSWER, leases.time_to_live)
    listed = Method(EMPTY, messages.LEASES_ANSWER, leases.leases)
    return {
        "lease/grant": Method(messages.LEASE_GRANT, messages.LEASE_GRANT_ANSWER, leases.grant),
        **{f"{prefix}lease/revoke": revoke for prefix in OLD_AND_NEW},
        **{f"{prefix}lease/timetolive": time_to_live for prefix in OLD_AND_NEW},
        **{f"{prefix}lease/leases": listed for prefix in OLD_AND_NEW},
    }


def _members(members: Members) -> dict[str, Method]:
    return {
        "cluster/member/add": Method(messages.MEMBER_ADD, messages.MEMBER_ADD_ANSWER, members.add),
        "cluster/member/remove": Method(messages.MEMBER_ID, messages.MEMBERS_ANSWER, members.remove),
        "cluster/member/update": Method(messages.MEMBER_UPDATE, messages.MEMBERS_ANSWER, members.update),
        "cluster/member/promote": Method(messages.MEMBER_ID, messages.MEMBERS_ANSWER, members.promote),
        "cluster/member/list": Method(messages.MEMBER_LIST, messages.MEMBERS_ANSWER, members.list, needs_version=False),
    }


def _maintenance(maintenance: Maintenance) -> dict[str, Method]:
    return {
        "maintenance/alarm": Method(messages.ALARM, messages.ALARM_ANSWER, maintenance.alarm),
        "maintenance/status": Method(
            EMPTY, messages.STATUS_ANSWER, maintenance.status, works_on_learners=True, needs_version=False
        ),
        "maintenance/defragment": Method(EMPTY, HEADER_ONLY, maintenance.defragment),
        "maintenance/hash": Method(EMPTY, messages.HASH_ANSWER, maintenance.hash),
        "maintenance/hashkv": Method(messages.HASH_KV, messages.HASH_KV_ANSWER, maintenance.hash_kv),
        "maintenance/transfer-leadership": Method(messages.MOVE_LEADER, HEADER_ONLY, maintenance.move_leader),
        "maintenance/snapshot": Method(EMPTY, EMPTY, not_implemented),
        "maintenance/downgrade": Method(EMPTY, EMPTY, not_implemented),
    }


def _auth(auth: Auth) -> dict[str, Method]:
    return {
        "auth/enable": Method(EMPTY, HEADER_ONLY, auth.enable),
        "auth/disable": Method(EMPTY, HEADER_ONLY, auth.disable),
        "auth/status": Method(EMPTY, messages.AUTH_STATUS_ANSWER, auth.status),
        "auth/authenticate": Method(messages.AUTHENTICATE, messages.AUTHENTICATE_ANSWER, auth.authenticate),
        "auth/user/add": Method(messages.USER_ADD, HEADER_ONLY, auth.add_user),
        "auth/user/get": Method(NAME, messages.ROLES_ANSWER, auth.get_user),
        "auth/user/list": Method(EMPTY, messages.USERS_ANSWER, auth.list_users),
        "auth/user/delete": Method(NAME, HEADER_ONLY, auth.delete_user),
        "auth/user/changepw": Method(messages.CHANGE_PASSWORD, HEADER_ONLY, auth.change_password),
        "auth/user/grant": Method(messages.GRANT_ROLE, HEADER_ONLY, auth.grant_role),
        "auth/user/revoke": Method(messages.REVOKE_ROLE, HEADER_ONLY, auth.revoke_role),
        "auth/role/add": Method(NAME, HEADER_ONLY, auth.add_role),
        "auth/role/get": Method(ROLE, messages.ROLE_ANSWER, auth.get_role),
        "auth/role/list": Method(EMPTY, messages.ROLES_ANSWER, auth.list_roles),
        "auth/role/delete": Method(ROLE, HEADER_ONLY, auth.delete_role),
        "auth/role/grant": Method(messages.GRANT_PERMISSION, HEADER_ONLY, auth.grant_permission),
        "auth/role/revoke": Method(messages.REVOKE_PERMISSION, HEADER_ONLY, auth.revoke_permission),
    }
