"""The messages of etcd 3.7 (rpc.proto, kv.proto, auth.proto, v3lock.proto and v3election.proto).

In a response, the value of a `KEY_VALUE` is a `Record` of the store.
"""

from __future__ import annotations

from typing import Final

from etcdpy.base.protocol.kinds import BOOL, BYTES, INT64, STRING, UINT32, UINT64, Enum, Field, Message

RESPONSE_HEADER: Final = Message(
    "etcdserverpb.ResponseHeader",
    Field("cluster_id", 1, UINT64),
    Field("member_id", 2, UINT64),
    Field("revision", 3, INT64),
    Field("raft_term", 4, UINT64),
)
_HEADER: Final = Field("header", 1, RESPONSE_HEADER)
KEY_VALUE: Final = Message(
    "mvccpb.KeyValue",
    Field("key", 1, BYTES),
    Field("create_revision", 2, INT64),
    Field("mod_revision", 3, INT64),
    Field("version", 4, INT64),
    Field("value", 5, BYTES),
    Field("lease", 6, INT64),
)

# KV

SORT_ORDER: Final = Enum("etcdserverpb.RangeRequest.SortOrder", "NONE", "ASCEND", "DESCEND")
SORT_TARGET: Final = Enum("etcdserverpb.RangeRequest.SortTarget", "KEY", "VERSION", "CREATE", "MOD", "VALUE")
RANGE_REQUEST: Final = Message(
    "etcdserverpb.RangeRequest",
    Field("key", 1, BYTES),
    Field("range_end", 2, BYTES),
    Field("limit", 3, INT64),
    Field("revision", 4, INT64),
    Field("sort_order", 5, SORT_ORDER),
    Field("sort_target", 6, SORT_TARGET),
    Field("serializable", 7, BOOL),
    Field("keys_only", 8, BOOL),
    Field("count_only", 9, BOOL),
    Field("min_mod_revision", 10, INT64),
    Field("max_mod_revision", 11, INT64),
    Field("min_create_revision", 12, INT64),
    Field("max_create_revision", 13, INT64),
)
RANGE_RESPONSE: Final = Message(
    "etcdserverpb.RangeResponse",
    _HEADER,
    Field("kvs", 2, KEY_VALUE, is_repeated=True),
    Field("more", 3, BOOL),
    Field("count", 4, INT64),
)
RANGE_STREAM_RESPONSE: Final = Message("etcdserverpb.RangeStreamResponse", Field("range_response", 1, RANGE_RESPONSE))
PUT_REQUEST: Final = Message(
    "etcdserverpb.PutRequest",
    Field("key", 1, BYTES),
    Field("value", 2, BYTES),
    Field("lease", 3, INT64),
    Field("prev_kv", 4, BOOL),
    Field("ignore_value", 5, BOOL),
    Field("ignore_lease", 6, BOOL),
)
PUT_RESPONSE: Final = Message("etcdserverpb.PutResponse", _HEADER, Field("prev_kv", 2, KEY_VALUE))
DELETE_RANGE_REQUEST: Final = Message(
    "etcdserverpb.DeleteRangeRequest", Field("key", 1, BYTES), Field("range_end", 2, BYTES), Field("prev_kv", 3, BOOL)
)
DELETE_RANGE_RESPONSE: Final = Message(
    "etcdserverpb.DeleteRangeResponse",
    _HEADER,
    Field("deleted", 2, INT64),
    Field("prev_kvs", 3, KEY_VALUE, is_repeated=True),
)
COMPARE_RESULT: Final = Enum("etcdserverpb.Compare.CompareResult", "EQUAL", "GREATER", "LESS", "NOT_EQUAL")
COMPARE_TARGET: Final = Enum("etcdserverpb.Compare.CompareTarget", "VERSION", "CREATE", "MOD", "VALUE", "LEASE")
COMPARE: Final = Message(
    "etcdserverpb.Compare",
    Field("result", 1, COMPARE_RESULT),
    Field("target", 2, COMPARE_TARGET),
    Field("key", 3, BYTES),
    Field("version", 4, INT64, oneof="target_union"),
    Field("create_revision", 5, INT64, oneof="target_union"),
    Field("mod_revision", 6, INT64, oneof="target_union"),
    Field("value", 7, BYTES, oneof="target_union"),
    Field("lease", 8, INT64, oneof="target_union"),
    Field("range_end", 64, BYTES),
)
REQUEST_OP: Final = Message(
    "etcdserverpb.RequestOp",
    Field("request_range", 1, RANGE_REQUEST, oneof="request"),
    Field("request_put", 2, PUT_REQUEST, oneof="request"),
    Field("request_delete_range", 3, DELETE_RANGE_REQUEST, oneof="request"),
)
TXN_REQUEST: Final = Message(
    "etcdserverpb.TxnRequest",
    Field("compare", 1, COMPARE, is_repeated=True),
    Field("success", 2, REQUEST_OP, is_repeated=True),
    Field("failure", 3, REQUEST_OP, is_repeated=True),
)
REQUEST_OP.fields.append(Field("request_txn", 4, TXN_REQUEST, oneof="request"))
RESPONSE_OP: Final = Message(
    "etcdserverpb.ResponseOp",
    Field("response_range", 1, RANGE_RESPONSE, oneof="response"),
    Field("response_put", 2, PUT_RESPONSE, oneof="response"),
    Field("response_delete_range", 3, DELETE_RANGE_RESPONSE, oneof="response"),
)
TXN_RESPONSE: Final = Message(
    "etcdserverpb.TxnResponse",
    _HEADER,
    Field("succeeded", 2, BOOL),
    Field("responses", 3, RESPONSE_OP, is_repeated=True),
)
RESPONSE_OP.fields.append(Field("response_txn", 4, TXN_RESPONSE, oneof="response"))
COMPACTION_REQUEST: Final = Message(
    "etcdserverpb.CompactionRequest", Field("revision", 1, INT64), Field("physical", 2, BOOL)
)
COMPACTION_RESPONSE: Final = Message("etcdserverpb.CompactionResponse", _HEADER)

# Watch

FILTER_TYPE: Final = Enum("etcdserverpb.WatchCreateRequest.FilterType", "NOPUT", "NODELETE")
WATCH_CREATE_REQUEST: Final = Message(
    "etcdserverpb.WatchCreateRequest",
    Field("key", 1, BYTES),
    Field("range_end", 2, BYTES),
    Field("start_revision", 3, INT64),
    Field("progress_notify", 4, BOOL),
    Field("filters", 5, FILTER_TYPE, is_repeated=True),
    Field("prev_kv", 6, BOOL),
    Field("watch_id", 7, INT64),
    Field("fragment", 8, BOOL),
)
WATCH_CANCEL_REQUEST: Final = Message("etcdserverpb.WatchCancelRequest", Field("watch_id", 1, INT64))
WATCH_PROGRESS_REQUEST: Final = Message("etcdserverpb.WatchProgressRequest")
WATCH_REQUEST: Final = Message(
    "etcdserverpb.WatchRequest",
    Field("create_request", 1, WATCH_CREATE_REQUEST, oneof="request_union"),
    Field("cancel_request", 2, WATCH_CANCEL_REQUEST, oneof="request_union"),
    Field("progress_request", 3, WATCH_PROGRESS_REQUEST, oneof="request_union"),
)
EVENT_TYPE: Final = Enum("mvccpb.Event.EventType", "PUT", "DELETE")
EVENT: Final = Message(
    "mvccpb.Event", Field("type", 1, EVENT_TYPE), Field("kv", 2, KEY_VALUE), Field("prev_kv", 3, KEY_VALUE)
)
WATCH_RESPONSE: Final = Message(
    "etcdserverpb.WatchResponse",
    _HEADER,
    Field("watch_id", 2, INT64),
    Field("created", 3, BOOL),
    Field("canceled", 4, BOOL),
    Field("compact_revision", 5, INT64),
    Field("cancel_reason", 6, STRING),
    Field("fragment", 7, BOOL),
    Field("events", 11, EVENT, is_repeated=True),
)

# Lease

LEASE_GRANT_REQUEST: Final = Message("etcdserverpb.LeaseGrantRequest", Field("TTL", 1, INT64), Field("ID", 2, INT64))
LEASE_GRANT_RESPONSE: Final = Message(
    "etcdserverpb.LeaseGrantResponse", _HEADER, Field("ID", 2, INT64), Field("TTL", 3, INT64), Field("error", 4, STRING)
)
LEASE_REVOKE_REQUEST: Final = Message("etcdserverpb.LeaseRevokeRequest", Field("ID", 1, INT64))
LEASE_REVOKE_RESPONSE: Final = Message("etcdserverpb.LeaseRevokeResponse", _HEADER)
LEASE_KEEP_ALIVE_REQUEST: Final = Message("etcdserverpb.LeaseKeepAliveRequest", Field("ID", 1, INT64))
LEASE_KEEP_ALIVE_RESPONSE: Final = Message(
    "etcdserverpb.LeaseKeepAliveResponse", _HEADER, Field("ID", 2, INT64), Field("TTL", 3, INT64)
)
LEASE_TIME_TO_LIVE_REQUEST: Final = Message(
    "etcdserverpb.LeaseTimeToLiveRequest", Field("ID", 1, INT64), Field("keys", 2, BOOL)
)
LEASE_TIME_TO_LIVE_RESPONSE: Final = Message(
    "etcdserverpb.LeaseTimeToLiveResponse",
    _HEADER,
    Field("ID", 2, INT64),
    Field("TTL", 3, INT64),
    Field("grantedTTL", 4, INT64),
    Field("keys", 5, BYTES, is_repeated=True),
)
LEASE_LEASES_REQUEST: Final = Message("etcdserverpb.LeaseLeasesRequest")
LEASE_STATUS: Final = Message("etcdserverpb.LeaseStatus", Field("ID", 1, INT64))
LEASE_LEASES_RESPONSE: Final = Message(
    "etcdserverpb.LeaseLeasesResponse", _HEADER, Field("leases", 2, LEASE_STATUS, is_repeated=True)
)

# Cluster

MEMBER_ADD_REQUEST: Final = Message(
    "etcdserverpb.MemberAddRequest", Field("peerURLs", 1, STRING, is_repeated=True), Field("isLearner", 2, BOOL)
)
MEMBER: Final = Message(
    "etcdserverpb.Member",
    Field("ID", 1, UINT64),
    Field("name", 2, STRING),
    Field("peerURLs", 3, STRING, is_repeated=True),
    Field("clientURLs", 4, STRING, is_repeated=True),
    Field("isLearner", 5, BOOL),
)
MEMBER_ADD_RESPONSE: Final = Message(
    "etcdserverpb.MemberAddResponse", _HEADER, Field("member", 2, MEMBER), Field("members", 3, MEMBER, is_repeated=True)
)
MEMBER_REMOVE_REQUEST: Final = Message("etcdserverpb.MemberRemoveRequest", Field("ID", 1, UINT64))
MEMBER_REMOVE_RESPONSE: Final = Message(
    "etcdserverpb.MemberRemoveResponse", _HEADER, Field("members", 2, MEMBER, is_repeated=True)
)
MEMBER_UPDATE_REQUEST: Final = Message(
    "etcdserverpb.MemberUpdateRequest", Field("ID", 1, UINT64), Field("peerURLs", 2, STRING, is_repeated=True)
)
MEMBER_UPDATE_RESPONSE: Final = Message(
    "etcdserverpb.MemberUpdateResponse", _HEADER, Field("members", 2, MEMBER, is_repeated=True)
)
MEMBER_LIST_REQUEST: Final = Message("etcdserverpb.MemberListRequest", Field("linearizable", 1, BOOL))
MEMBER_LIST_RESPONSE: Final = Message(
    "etcdserverpb.MemberListResponse", _HEADER, Field("members", 2, MEMBER, is_repeated=True)
)
MEMBER_PROMOTE_REQUEST: Final = Message("etcdserverpb.MemberPromoteRequest", Field("ID", 1, UINT64))
MEMBER_PROMOTE_RESPONSE: Final = Message(
    "etcdserverpb.MemberPromoteResponse", _HEADER, Field("members", 2, MEMBER, is_repeated=True)
)

# Maintenance

ALARM_ACTION: Final = Enum("etcdserverpb.AlarmRequest.AlarmAction", "GET", "ACTIVATE", "DEACTIVATE")
ALARM_TYPE: Final = Enum("etcdserverpb.AlarmType", "NONE", "NOSPACE", "CORRUPT")
ALARM_REQUEST: Final = Message(
    "etcdserverpb.AlarmRequest",
    Field("action", 1, ALARM_ACTION),
    Field("memberID", 2, UINT64),
    Field("alarm", 3, ALARM_TYPE),
)
ALARM_MEMBER: Final = Message("etcdserverpb.AlarmMember", Field("memberID", 1, UINT64), Field("alarm", 2, ALARM_TYPE))
ALARM_RESPONSE: Final = Message(
    "etcdserverpb.AlarmResponse", _HEADER, Field("alarms", 2, ALARM_MEMBER, is_repeated=True)
)
STATUS_REQUEST: Final = Message("etcdserverpb.StatusRequest")
DOWNGRADE_INFO: Final = Message(
    "etcdserverpb.DowngradeInfo", Field("enabled", 1, BOOL), Field("targetVersion", 2, STRING)
)
STATUS_RESPONSE: Final = Message(
    "etcdserverpb.StatusResponse",
    _HEADER,
    Field("version", 2, STRING),
    Field("dbSize", 3, INT64),
    Field("leader", 4, UINT64),
    Field("raftIndex", 5, UINT64),
    Field("raftTerm", 6, UINT64),
    Field("raftAppliedIndex", 7, UINT64),
    Field("errors", 8, STRING, is_repeated=True),
    Field("dbSizeInUse", 9, INT64),
    Field("isLearner", 10, BOOL),
    Field("storageVersion", 11, STRING),
    Field("dbSizeQuota", 12, INT64),
    Field("downgradeInfo", 13, DOWNGRADE_INFO),
)
DEFRAGMENT_REQUEST: Final = Message("etcdserverpb.DefragmentRequest")
DEFRAGMENT_RESPONSE: Final = Message("etcdserverpb.DefragmentResponse", _HEADER)
HASH_REQUEST: Final = Message("etcdserverpb.HashRequest")
HASH_RESPONSE: Final = Message("etcdserverpb.HashResponse", _HEADER, Field("hash", 2, UINT32))
HASH_KV_REQUEST: Final = Message("etcdserverpb.HashKVRequest", Field("revision", 1, INT64))
HASH_KV_RESPONSE: Final = Message(
    "etcdserverpb.HashKVResponse",
    _HEADER,
    Field("hash", 2, UINT32),
    Field("compact_revision", 3, INT64),
    Field("hash_revision", 4, INT64),
)
SNAPSHOT_REQUEST: Final = Message("etcdserverpb.SnapshotRequest")
SNAPSHOT_RESPONSE: Final = Message(
    "etcdserverpb.SnapshotResponse",
    _HEADER,
    Field("remaining_bytes", 2, UINT64),
    Field("blob", 3, BYTES),
    Field("version", 4, STRING),
)
MOVE_LEADER_REQUEST: Final = Message("etcdserverpb.MoveLeaderRequest", Field("targetID", 1, UINT64))
MOVE_LEADER_RESPONSE: Final = Message("etcdserverpb.MoveLeaderResponse", _HEADER)
DOWNGRADE_ACTION: Final = Enum("etcdserverpb.DowngradeRequest.DowngradeAction", "VALIDATE", "ENABLE", "CANCEL")
DOWNGRADE_REQUEST: Final = Message(
    "etcdserverpb.DowngradeRequest", Field("action", 1, DOWNGRADE_ACTION), Field("version", 2, STRING)
)
DOWNGRADE_RESPONSE: Final = Message("etcdserverpb.DowngradeResponse", _HEADER, Field("version", 2, STRING))

# Auth

AUTH_ENABLE_REQUEST: Final = Message("etcdserverpb.AuthEnableRequest")
AUTH_ENABLE_RESPONSE: Final = Message("etcdserverpb.AuthEnableResponse", _HEADER)
AUTH_DISABLE_REQUEST: Final = Message("etcdserverpb.AuthDisableRequest")
AUTH_DISABLE_RESPONSE: Final = Message("etcdserverpb.AuthDisableResponse", _HEADER)
AUTH_STATUS_REQUEST: Final = Message("etcdserverpb.AuthStatusRequest")
AUTH_STATUS_RESPONSE: Final = Message(
    "etcdserverpb.AuthStatusResponse", _HEADER, Field("enabled", 2, BOOL), Field("authRevision", 3, UINT64)
)
AUTHENTICATE_REQUEST: Final = Message(
    "etcdserverpb.AuthenticateRequest", Field("name", 1, STRING), Field("password", 2, STRING)
)
AUTHENTICATE_RESPONSE: Final = Message("etcdserverpb.AuthenticateResponse", _HEADER, Field("token", 2, STRING))
USER_ADD_OPTIONS: Final = Message("authpb.UserAddOptions", Field("no_password", 1, BOOL))
AUTH_USER_ADD_REQUEST: Final = Message(
    "etcdserverpb.AuthUserAddRequest",
    Field("name", 1, STRING),
    Field("password", 2, STRING),
    Field("options", 3, USER_ADD_OPTIONS),
    Field("hashedPassword", 4, STRING),
)
AUTH_USER_ADD_RESPONSE: Final = Message("etcdserverpb.AuthUserAddResponse", _HEADER)
AUTH_USER_GET_REQUEST: Final = Message("etcdserverpb.AuthUserGetRequest", Field("name", 1, STRING))
AUTH_USER_GET_RESPONSE: Final = Message(
    "etcdserverpb.AuthUserGetResponse", _HEADER, Field("roles", 2, STRING, is_repeated=True)
)
AUTH_USER_LIST_REQUEST: Final = Message("etcdserverpb.AuthUserListRequest")
AUTH_USER_LIST_RESPONSE: Final = Message(
    "etcdserverpb.AuthUserListResponse", _HEADER, Field("users", 2, STRING, is_repeated=True)
)
AUTH_USER_DELETE_REQUEST: Final = Message("etcdserverpb.AuthUserDeleteRequest", Field("name", 1, STRING))
AUTH_USER_DELETE_RESPONSE: Final = Message("etcdserverpb.AuthUserDeleteResponse", _HEADER)
AUTH_USER_CHANGE_PASSWORD_REQUEST: Final = Message(
    "etcdserverpb.AuthUserChangePasswordRequest",
    Field("name", 1, STRING),
    Field("password", 2, STRING),
    Field("hashedPassword", 3, STRING),
)
AUTH_USER_CHANGE_PASSWORD_RESPONSE: Final = Message("etcdserverpb.AuthUserChangePasswordResponse", _HEADER)
AUTH_USER_GRANT_ROLE_REQUEST: Final = Message(
    "etcdserverpb.AuthUserGrantRoleRequest", Field("user", 1, STRING), Field("role", 2, STRING)
)
AUTH_USER_GRANT_ROLE_RESPONSE: Final = Message("etcdserverpb.AuthUserGrantRoleResponse", _HEADER)
AUTH_USER_REVOKE_ROLE_REQUEST: Final = Message(
    "etcdserverpb.AuthUserRevokeRoleRequest", Field("name", 1, STRING), Field("role", 2, STRING)
)
AUTH_USER_REVOKE_ROLE_RESPONSE: Final = Message("etcdserverpb.AuthUserRevokeRoleResponse", _HEADER)
AUTH_ROLE_ADD_REQUEST: Final = Message("etcdserverpb.AuthRoleAddRequest", Field("name", 1, STRING))
AUTH_ROLE_ADD_RESPONSE: Final = Message("etcdserverpb.AuthRoleAddResponse", _HEADER)
AUTH_ROLE_GET_REQUEST: Final = Message("etcdserverpb.AuthRoleGetRequest", Field("role", 1, STRING))
PERMISSION_TYPE: Final = Enum("authpb.Permission.Type", "READ", "WRITE", "READWRITE")
PERMISSION: Final = Message(
    "authpb.Permission", Field("permType", 1, PERMISSION_TYPE), Field("key", 2, BYTES), Field("range_end", 3, BYTES)
)
AUTH_ROLE_GET_RESPONSE: Final = Message(
    "etcdserverpb.AuthRoleGetResponse", _HEADER, Field("perm", 2, PERMISSION, is_repeated=True)
)
AUTH_ROLE_LIST_REQUEST: Final = Message("etcdserverpb.AuthRoleListRequest")
AUTH_ROLE_LIST_RESPONSE: Final = Message(
    "etcdserverpb.AuthRoleListResponse", _HEADER, Field("roles", 2, STRING, is_repeated=True)
)
AUTH_ROLE_DELETE_REQUEST: Final = Message("etcdserverpb.AuthRoleDeleteRequest", Field("role", 1, STRING))
AUTH_ROLE_DELETE_RESPONSE: Final = Message("etcdserverpb.AuthRoleDeleteResponse", _HEADER)
AUTH_ROLE_GRANT_PERMISSION_REQUEST: Final = Message(
    "etcdserverpb.AuthRoleGrantPermissionRequest", Field("name", 1, STRING), Field("perm", 2, PERMISSION)
)
AUTH_ROLE_GRANT_PERMISSION_RESPONSE: Final = Message("etcdserverpb.AuthRoleGrantPermissionResponse", _HEADER)
AUTH_ROLE_REVOKE_PERMISSION_REQUEST: Final = Message(
    "etcdserverpb.AuthRoleRevokePermissionRequest",
    Field("role", 1, STRING),
    Field("key", 2, BYTES),
    Field("range_end", 3, BYTES),
)
AUTH_ROLE_REVOKE_PERMISSION_RESPONSE: Final = Message("etcdserverpb.AuthRoleRevokePermissionResponse", _HEADER)

# Lock

LOCK_REQUEST: Final = Message("v3lockpb.LockRequest", Field("name", 1, BYTES), Field("lease", 2, INT64))
LOCK_RESPONSE: Final = Message("v3lockpb.LockResponse", _HEADER, Field("key", 2, BYTES))
UNLOCK_REQUEST: Final = Message("v3lockpb.UnlockRequest", Field("key", 1, BYTES))
UNLOCK_RESPONSE: Final = Message("v3lockpb.UnlockResponse", _HEADER)

# Election

CAMPAIGN_REQUEST: Final = Message(
    "v3electionpb.CampaignRequest", Field("name", 1, BYTES), Field("lease", 2, INT64), Field("value", 3, BYTES)
)
LEADER_KEY: Final = Message(
    "v3electionpb.LeaderKey",
    Field("name", 1, BYTES),
    Field("key", 2, BYTES),
    Field("rev", 3, INT64),
    Field("lease", 4, INT64),
)
CAMPAIGN_RESPONSE: Final = Message("v3electionpb.CampaignResponse", _HEADER, Field("leader", 2, LEADER_KEY))
PROCLAIM_REQUEST: Final = Message(
    "v3electionpb.ProclaimRequest", Field("leader", 1, LEADER_KEY), Field("value", 2, BYTES)
)
PROCLAIM_RESPONSE: Final = Message("v3electionpb.ProclaimResponse", _HEADER)
LEADER_REQUEST: Final = Message("v3electionpb.LeaderRequest", Field("name", 1, BYTES))
LEADER_RESPONSE: Final = Message("v3electionpb.LeaderResponse", _HEADER, Field("kv", 2, KEY_VALUE))
RESIGN_REQUEST: Final = Message("v3electionpb.ResignRequest", Field("leader", 1, LEADER_KEY))
RESIGN_RESPONSE: Final = Message("v3electionpb.ResignResponse", _HEADER)
