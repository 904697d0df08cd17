"""One row for each RPC of etcd 3.7: its names, its messages, and the rules that the server applies to it."""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from etcdpy.base.protocol import messages as m
from etcdpy.base.protocol.freshness import LINEARIZABLE, LOCAL, RECOVERY, SERIALIZABLE, Freshness
from etcdpy.base.protocol.kinds import Message


class Who(Enum):
    """Who may call a method while authentication is on."""

    ANYONE = auto()
    PERMITTED = auto()
    """It depends on the request, so the service decides."""
    USERS = auto()
    ROOT = auto()


class Method:
    """`path` is that of gRPC. `routes` are the gateway's paths below `/v3/`, and the first one names the method in the
    audit log."""

    def __init__(
        self,
        path: str,
        routes: str,
        request: Message,
        response: Message,
        who: Who,
        *,
        changes: bool = False,
        freshness: Freshness = LINEARIZABLE,
        on_learners: bool = False,
        needs_version: bool = True,
        waits: bool = False,
        streams_requests: bool = False,
        streams_responses: bool = False,
    ) -> None:
        self.path = path
        self.routes = routes.split()
        self.request = request
        self.response = response
        self.who = who
        self.changes = changes
        """It may change something, so it belongs in the audit log."""
        self.freshness = freshness
        """How current the member must be. A request may ask for more, or for less."""
        self.on_learners = on_learners
        """Unlike in etcd, also the streams that Go's client would not retry on another endpoint."""
        self.needs_version = needs_version
        """It is refused while the cluster has members without this API."""
        self.waits = waits
        """It may wait for ever, so the client can cancel it. Other unary methods always run to their end."""
        self.streams_requests = streams_requests
        self.streams_responses = streams_responses

    def __repr__(self) -> str:
        return self.path


# KV

RANGE: Final = Method("/etcdserverpb.KV/Range", "kv/range", m.RANGE_REQUEST, m.RANGE_RESPONSE, Who.PERMITTED)
RANGE_STREAM: Final = Method(
    "/etcdserverpb.KV/RangeStream",
    "",
    m.RANGE_REQUEST,
    m.RANGE_STREAM_RESPONSE,
    Who.PERMITTED,
    freshness=SERIALIZABLE,
    on_learners=True,
    streams_responses=True,
)
PUT: Final = Method("/etcdserverpb.KV/Put", "kv/put", m.PUT_REQUEST, m.PUT_RESPONSE, Who.PERMITTED, changes=True)
DELETE_RANGE: Final = Method(
    "/etcdserverpb.KV/DeleteRange",
    "kv/deleterange",
    m.DELETE_RANGE_REQUEST,
    m.DELETE_RANGE_RESPONSE,
    Who.PERMITTED,
    changes=True,
)
TXN: Final = Method("/etcdserverpb.KV/Txn", "kv/txn", m.TXN_REQUEST, m.TXN_RESPONSE, Who.PERMITTED, changes=True)
COMPACT: Final = Method(
    "/etcdserverpb.KV/Compact", "kv/compaction", m.COMPACTION_REQUEST, m.COMPACTION_RESPONSE, Who.ROOT, changes=True
)

# Watch

WATCH: Final = Method(
    "/etcdserverpb.Watch/Watch",
    "watch",
    m.WATCH_REQUEST,
    m.WATCH_RESPONSE,
    Who.PERMITTED,
    freshness=SERIALIZABLE,
    streams_requests=True,
    streams_responses=True,
)

# Lease

LEASE_GRANT: Final = Method(
    "/etcdserverpb.Lease/LeaseGrant",
    "lease/grant",
    m.LEASE_GRANT_REQUEST,
    m.LEASE_GRANT_RESPONSE,
    Who.USERS,
    changes=True,
)
LEASE_REVOKE: Final = Method(
    "/etcdserverpb.Lease/LeaseRevoke",
    "lease/revoke kv/lease/revoke",
    m.LEASE_REVOKE_REQUEST,
    m.LEASE_REVOKE_RESPONSE,
    Who.USERS,
    changes=True,
)
LEASE_KEEP_ALIVE: Final = Method(
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "lease/keepalive",
    m.LEASE_KEEP_ALIVE_REQUEST,
    m.LEASE_KEEP_ALIVE_RESPONSE,
    Who.PERMITTED,
    freshness=LOCAL,
    on_learners=True,
    streams_requests=True,
    streams_responses=True,
)
LEASE_TIME_TO_LIVE: Final = Method(
    "/etcdserverpb.Lease/LeaseTimeToLive",
    "lease/timetolive kv/lease/timetolive",
    m.LEASE_TIME_TO_LIVE_REQUEST,
    m.LEASE_TIME_TO_LIVE_RESPONSE,
    Who.USERS,
)
LEASE_LEASES: Final = Method(
    "/etcdserverpb.Lease/LeaseLeases",
    "lease/leases kv/lease/leases",
    m.LEASE_LEASES_REQUEST,
    m.LEASE_LEASES_RESPONSE,
    Who.USERS,
)

# Cluster

MEMBER_ADD: Final = Method(
    "/etcdserverpb.Cluster/MemberAdd",
    "cluster/member/add",
    m.MEMBER_ADD_REQUEST,
    m.MEMBER_ADD_RESPONSE,
    Who.PERMITTED,
    changes=True,
)
MEMBER_REMOVE: Final = Method(
    "/etcdserverpb.Cluster/MemberRemove",
    "cluster/member/remove",
    m.MEMBER_REMOVE_REQUEST,
    m.MEMBER_REMOVE_RESPONSE,
    Who.ROOT,
    changes=True,
)
MEMBER_UPDATE: Final = Method(
    "/etcdserverpb.Cluster/MemberUpdate",
    "cluster/member/update",
    m.MEMBER_UPDATE_REQUEST,
    m.MEMBER_UPDATE_RESPONSE,
    Who.ROOT,
    changes=True,
)
MEMBER_LIST: Final = Method(
    "/etcdserverpb.Cluster/MemberList",
    "cluster/member/list",
    m.MEMBER_LIST_REQUEST,
    m.MEMBER_LIST_RESPONSE,
    Who.USERS,
    freshness=LOCAL,
    needs_version=False,
)
MEMBER_PROMOTE: Final = Method(
    "/etcdserverpb.Cluster/MemberPromote",
    "cluster/member/promote",
    m.MEMBER_PROMOTE_REQUEST,
    m.MEMBER_PROMOTE_RESPONSE,
    Who.ROOT,
    changes=True,
)

# Maintenance

ALARM: Final = Method(
    "/etcdserverpb.Maintenance/Alarm", "maintenance/alarm", m.ALARM_REQUEST, m.ALARM_RESPONSE, Who.USERS, changes=True
)
STATUS: Final = Method(
    "/etcdserverpb.Maintenance/Status",
    "maintenance/status",
    m.STATUS_REQUEST,
    m.STATUS_RESPONSE,
    Who.USERS,
    freshness=LOCAL,
    on_learners=True,
    needs_version=False,
)
DEFRAGMENT: Final = Method(
    "/etcdserverpb.Maintenance/Defragment",
    "maintenance/defragment",
    m.DEFRAGMENT_REQUEST,
    m.DEFRAGMENT_RESPONSE,
    Who.ROOT,
    freshness=LOCAL,
)
HASH: Final = Method(
    "/etcdserverpb.Maintenance/Hash",
    "maintenance/hash",
    m.HASH_REQUEST,
    m.HASH_RESPONSE,
    Who.ROOT,
    freshness=SERIALIZABLE,
)
HASH_KV: Final = Method(
    "/etcdserverpb.Maintenance/HashKV",
    "maintenance/hashkv",
    m.HASH_KV_REQUEST,
    m.HASH_KV_RESPONSE,
    Who.ROOT,
    freshness=SERIALIZABLE,
)
SNAPSHOT: Final = Method(
    "/etcdserverpb.Maintenance/Snapshot",
    "maintenance/snapshot",
    m.SNAPSHOT_REQUEST,
    m.SNAPSHOT_RESPONSE,
    Who.ROOT,
    freshness=RECOVERY,
    on_learners=True,
    streams_responses=True,
)
MOVE_LEADER: Final = Method(
    "/etcdserverpb.Maintenance/MoveLeader",
    "maintenance/transfer-leadership",
    m.MOVE_LEADER_REQUEST,
    m.MOVE_LEADER_RESPONSE,
    Who.ROOT,
    changes=True,
)
DOWNGRADE: Final = Method(
    "/etcdserverpb.Maintenance/Downgrade", "maintenance/downgrade", m.DOWNGRADE_REQUEST, m.DOWNGRADE_RESPONSE, Who.ROOT
)

# Auth

AUTH_ENABLE: Final = Method(
    "/etcdserverpb.Auth/AuthEnable",
    "auth/enable",
    m.AUTH_ENABLE_REQUEST,
    m.AUTH_ENABLE_RESPONSE,
    Who.ROOT,
    changes=True,
)
AUTH_DISABLE: Final = Method(
    "/etcdserverpb.Auth/AuthDisable",
    "auth/disable",
    m.AUTH_DISABLE_REQUEST,
    m.AUTH_DISABLE_RESPONSE,
    Who.ROOT,
    changes=True,
)
AUTH_STATUS: Final = Method(
    "/etcdserverpb.Auth/AuthStatus", "auth/status", m.AUTH_STATUS_REQUEST, m.AUTH_STATUS_RESPONSE, Who.PERMITTED
)
AUTHENTICATE: Final = Method(
    "/etcdserverpb.Auth/Authenticate",
    "auth/authenticate",
    m.AUTHENTICATE_REQUEST,
    m.AUTHENTICATE_RESPONSE,
    Who.ANYONE,
    freshness=RECOVERY,
)
USER_ADD: Final = Method(
    "/etcdserverpb.Auth/UserAdd",
    "auth/user/add",
    m.AUTH_USER_ADD_REQUEST,
    m.AUTH_USER_ADD_RESPONSE,
    Who.ROOT,
    changes=True,
)
USER_GET: Final = Method(
    "/etcdserverpb.Auth/UserGet", "auth/user/get", m.AUTH_USER_GET_REQUEST, m.AUTH_USER_GET_RESPONSE, Who.PERMITTED
)
USER_LIST: Final = Method(
    "/etcdserverpb.Auth/UserList", "auth/user/list", m.AUTH_USER_LIST_REQUEST, m.AUTH_USER_LIST_RESPONSE, Who.ROOT
)
USER_DELETE: Final = Method(
    "/etcdserverpb.Auth/UserDelete",
    "auth/user/delete",
    m.AUTH_USER_DELETE_REQUEST,
    m.AUTH_USER_DELETE_RESPONSE,
    Who.ROOT,
    changes=True,
)
USER_CHANGE_PASSWORD: Final = Method(
    "/etcdserverpb.Auth/UserChangePassword",
    "auth/user/changepw",
    m.AUTH_USER_CHANGE_PASSWORD_REQUEST,
    m.AUTH_USER_CHANGE_PASSWORD_RESPONSE,
    Who.ROOT,
    changes=True,
)
USER_GRANT_ROLE: Final = Method(
    "/etcdserverpb.Auth/UserGrantRole",
    "auth/user/grant",
    m.AUTH_USER_GRANT_ROLE_REQUEST,
    m.AUTH_USER_GRANT_ROLE_RESPONSE,
    Who.ROOT,
    changes=True,
)
USER_REVOKE_ROLE: Final = Method(
    "/etcdserverpb.Auth/UserRevokeRole",
    "auth/user/revoke",
    m.AUTH_USER_REVOKE_ROLE_REQUEST,
    m.AUTH_USER_REVOKE_ROLE_RESPONSE,
    Who.ROOT,
    changes=True,
)
ROLE_ADD: Final = Method(
    "/etcdserverpb.Auth/RoleAdd",
    "auth/role/add",
    m.AUTH_ROLE_ADD_REQUEST,
    m.AUTH_ROLE_ADD_RESPONSE,
    Who.ROOT,
    changes=True,
)
ROLE_GET: Final = Method(
    "/etcdserverpb.Auth/RoleGet", "auth/role/get", m.AUTH_ROLE_GET_REQUEST, m.AUTH_ROLE_GET_RESPONSE, Who.PERMITTED
)
ROLE_LIST: Final = Method(
    "/etcdserverpb.Auth/RoleList", "auth/role/list", m.AUTH_ROLE_LIST_REQUEST, m.AUTH_ROLE_LIST_RESPONSE, Who.ROOT
)
ROLE_DELETE: Final = Method(
    "/etcdserverpb.Auth/RoleDelete",
    "auth/role/delete",
    m.AUTH_ROLE_DELETE_REQUEST,
    m.AUTH_ROLE_DELETE_RESPONSE,
    Who.ROOT,
    changes=True,
)
ROLE_GRANT_PERMISSION: Final = Method(
    "/etcdserverpb.Auth/RoleGrantPermission",
    "auth/role/grant",
    m.AUTH_ROLE_GRANT_PERMISSION_REQUEST,
    m.AUTH_ROLE_GRANT_PERMISSION_RESPONSE,
    Who.ROOT,
    changes=True,
)
ROLE_REVOKE_PERMISSION: Final = Method(
    "/etcdserverpb.Auth/RoleRevokePermission",
    "auth/role/revoke",
    m.AUTH_ROLE_REVOKE_PERMISSION_REQUEST,
    m.AUTH_ROLE_REVOKE_PERMISSION_RESPONSE,
    Who.ROOT,
    changes=True,
)

# Lock

LOCK: Final = Method(
    "/v3lockpb.Lock/Lock", "lock/lock", m.LOCK_REQUEST, m.LOCK_RESPONSE, Who.PERMITTED, changes=True, waits=True
)
UNLOCK: Final = Method(
    "/v3lockpb.Lock/Unlock", "lock/unlock", m.UNLOCK_REQUEST, m.UNLOCK_RESPONSE, Who.PERMITTED, changes=True
)

# Election

CAMPAIGN: Final = Method(
    "/v3electionpb.Election/Campaign",
    "election/campaign",
    m.CAMPAIGN_REQUEST,
    m.CAMPAIGN_RESPONSE,
    Who.PERMITTED,
    changes=True,
    waits=True,
)
PROCLAIM: Final = Method(
    "/v3electionpb.Election/Proclaim",
    "election/proclaim",
    m.PROCLAIM_REQUEST,
    m.PROCLAIM_RESPONSE,
    Who.PERMITTED,
    changes=True,
)
LEADER: Final = Method(
    "/v3electionpb.Election/Leader", "election/leader", m.LEADER_REQUEST, m.LEADER_RESPONSE, Who.PERMITTED
)
OBSERVE: Final = Method(
    "/v3electionpb.Election/Observe",
    "election/observe",
    m.LEADER_REQUEST,
    m.LEADER_RESPONSE,
    Who.PERMITTED,
    streams_responses=True,
)
RESIGN: Final = Method(
    "/v3electionpb.Election/Resign", "election/resign", m.RESIGN_REQUEST, m.RESIGN_RESPONSE, Who.PERMITTED, changes=True
)

METHODS: Final = tuple(one for one in list(globals().values()) if isinstance(one, Method))
