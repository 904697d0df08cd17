"""The messages of etcd 3.5 (api/etcdserverpb/rpc.proto, api/mvccpb/kv.proto, api/authpb/auth.proto)."""

from __future__ import annotations

from typing import Final

from etcdpy.v3.gateway.json_codec import (
    BOOLEAN,
    BYTES,
    INT64,
    TEXT,
    UINT32,
    UINT64,
    Enumeration,
    Message,
    Nested,
    Repeated,
)
from etcdpy.v3.gateway.key_values import KeyValue, RangeAnswer

LEVELS: Final = 200
"""The limit for the levels of nested transactions. Valid ones have fewer."""


HEADER: Final = Message(cluster_id=UINT64, member_id=UINT64, revision=INT64, raft_term=UINT64)
KEY_VALUE: Final = KeyValue(has_value=True)
MEMBER: Final = Message(ID=UINT64, name=TEXT, peerURLs=Repeated(TEXT), clientURLs=Repeated(TEXT), isLearner=BOOLEAN)
EMPTY: Final = Message()
HEADER_ONLY: Final = Message(header=HEADER)

# Keys

RANGE: Final = Message(
    key=BYTES,
    range_end=BYTES,
    limit=INT64,
    revision=INT64,
    sort_order=Enumeration("etcdserverpb.RangeRequest.SortOrder", "NONE", "ASCEND", "DESCEND"),
    sort_target=Enumeration("etcdserverpb.RangeRequest.SortTarget", "KEY", "VERSION", "CREATE", "MOD", "VALUE"),
    serializable=BOOLEAN,
    keys_only=BOOLEAN,
    count_only=BOOLEAN,
    min_mod_revision=INT64,
    max_mod_revision=INT64,
    min_create_revision=INT64,
    max_create_revision=INT64,
)
_WITH_VALUES: Final = Message(header=HEADER, kvs=Repeated(KEY_VALUE), more=BOOLEAN, count=INT64)
_WITHOUT_VALUES: Final = Message(header=HEADER, kvs=Repeated(KeyValue(has_value=False)), more=BOOLEAN, count=INT64)
RANGE_ANSWER: Final = RangeAnswer(_WITH_VALUES, _WITHOUT_VALUES)
PUT: Final = Message(key=BYTES, value=BYTES, lease=INT64, prev_kv=BOOLEAN, ignore_value=BOOLEAN, ignore_lease=BOOLEAN)
PUT_ANSWER: Final = Message(header=HEADER, prev_kv=KEY_VALUE)
DELETE_RANGE: Final = Message(key=BYTES, range_end=BYTES, prev_kv=BOOLEAN)
DELETE_RANGE_ANSWER: Final = Message(header=HEADER, deleted=INT64, prev_kvs=Repeated(KEY_VALUE))
COMPACT: Final = Message(revision=INT64, physical=BOOLEAN)

COMPARE: Final = Message(
    ("version", "create_revision", "mod_revision", "value", "lease"),
    result=Enumeration("etcdserverpb.Compare.CompareResult", "EQUAL", "GREATER", "LESS", "NOT_EQUAL"),
    target=Enumeration("etcdserverpb.Compare.CompareTarget", "VERSION", "CREATE", "MOD", "VALUE", "LEASE"),
    key=BYTES,
    version=INT64,
    create_revision=INT64,
    mod_revision=INT64,
    value=BYTES,
    lease=INT64,
    range_end=BYTES,
)
OPERATION: Final = Message(
    ("request_range", "request_put", "request_delete_range", "request_txn"),
    request_range=RANGE,
    request_put=PUT,
    request_delete_range=DELETE_RANGE,
)
TXN: Final = Message(compare=Repeated(COMPARE), success=Repeated(OPERATION), failure=Repeated(OPERATION))
OPERATION.add("request_txn", Nested(TXN, LEVELS))


OPERATION_ANSWER: Final = Message(
    response_range=RANGE_ANSWER, response_put=PUT_ANSWER, response_delete_range=DELETE_RANGE_ANSWER
)
TXN_ANSWER: Final = Message(header=HEADER, succeeded=BOOLEAN, responses=Repeated(OPERATION_ANSWER))
OPERATION_ANSWER.add("response_txn", TXN_ANSWER)

# Watches

WATCH: Final = Message(
    ("create_request", "cancel_request", "progress_request"),
    create_request=Message(
        key=BYTES,
        range_end=BYTES,
        start_revision=INT64,
        progress_notify=BOOLEAN,
        filters=Repeated(Enumeration("etcdserverpb.WatchCreateRequest.FilterType", "NOPUT", "NODELETE")),
        prev_kv=BOOLEAN,
        watch_id=INT64,
        fragment=BOOLEAN,
    ),
    cancel_request=Message(watch_id=INT64),
    progress_request=EMPTY,
)
EVENT: Final = Message(type=Enumeration("mvccpb.Event.EventType", "PUT", "DELETE"), kv=KEY_VALUE, prev_kv=KEY_VALUE)
WATCH_ANSWER: Final = Message(
    header=HEADER,
    watch_id=INT64,
    created=BOOLEAN,
    canceled=BOOLEAN,
    compact_revision=INT64,
    cancel_reason=TEXT,
    fragment=BOOLEAN,
    events=Repeated(EVENT),
)

# Leases

LEASE_GRANT: Final = Message(TTL=INT64, ID=INT64)
LEASE_GRANT_ANSWER: Final = Message(header=HEADER, ID=INT64, TTL=INT64, error=TEXT)
LEASE_ID: Final = Message(ID=INT64)
KEEP_ALIVE_ANSWER: Final = Message(header=HEADER, ID=INT64, TTL=INT64)
TIME_TO_LIVE: Final = Message(ID=INT64, keys=BOOLEAN)
TIME_TO_LIVE_ANSWER: Final = Message(header=HEADER, ID=INT64, TTL=INT64, grantedTTL=INT64, keys=Repeated(BYTES))
LEASES_ANSWER: Final = Message(header=HEADER, leases=Repeated(LEASE_ID))

# Members

MEMBER_ADD: Final = Message(peerURLs=Repeated(TEXT), isLearner=BOOLEAN)
MEMBER_ADD_ANSWER: Final = Message(header=HEADER, member=MEMBER, members=Repeated(MEMBER))
MEMBER_ID: Final = Message(ID=UINT64)
MEMBER_UPDATE: Final = Message(ID=UINT64, peerURLs=Repeated(TEXT))
MEMBER_LIST: Final = Message(linearizable=BOOLEAN)
MEMBERS_ANSWER: Final = Message(header=HEADER, members=Repeated(MEMBER))

# Maintenance

_ALARM_TYPE: Final = Enumeration("etcdserverpb.AlarmType", "NONE", "NOSPACE", "CORRUPT")
ALARM: Final = Message(
    action=Enumeration("etcdserverpb.AlarmRequest.AlarmAction", "GET", "ACTIVATE", "DEACTIVATE"),
    memberID=UINT64,
    alarm=_ALARM_TYPE,
)
ALARM_ANSWER: Final = Message(header=HEADER, alarms=Repeated(Message(memberID=UINT64, alarm=_ALARM_TYPE)))
STATUS_ANSWER: Final = Message(
    header=HEADER,
    version=TEXT,
    dbSize=INT64,
    leader=UINT64,
    raftIndex=UINT64,
    raftTerm=UINT64,
    raftAppliedIndex=UINT64,
    errors=Repeated(TEXT),
    dbSizeInUse=INT64,
    isLearner=BOOLEAN,
)
HASH_ANSWER: Final = Message(header=HEADER, hash=UINT32)
HASH_KV: Final = Message(revision=INT64)
HASH_KV_ANSWER: Final = Message(header=HEADER, hash=UINT32, compact_revision=INT64)
MOVE_LEADER: Final = Message(targetID=UINT64)

# Users and roles

PERMISSION: Final = Message(
    permType=Enumeration("authpb.Permission.Type", "READ", "WRITE", "READWRITE"), key=BYTES, range_end=BYTES
)
AUTH_STATUS_ANSWER: Final = Message(header=HEADER, enabled=BOOLEAN, authRevision=UINT64)
AUTHENTICATE: Final = Message(name=TEXT, password=TEXT)
AUTHENTICATE_ANSWER: Final = Message(header=HEADER, token=TEXT)
USER_ADD: Final = Message(name=TEXT, password=TEXT, options=Message(no_password=BOOLEAN), hashedPassword=TEXT)
CHANGE_PASSWORD: Final = Message(name=TEXT, password=TEXT, hashedPassword=TEXT)
NAME: Final = Message(name=TEXT)
ROLE: Final = Message(role=TEXT)
GRANT_ROLE: Final = Message(user=TEXT, role=TEXT)
REVOKE_ROLE: Final = Message(name=TEXT, role=TEXT)
ROLES_ANSWER: Final = Message(header=HEADER, roles=Repeated(TEXT))
USERS_ANSWER: Final = Message(header=HEADER, users=Repeated(TEXT))
ROLE_ANSWER: Final = Message(header=HEADER, perm=Repeated(PERMISSION))
GRANT_PERMISSION: Final = Message(name=TEXT, perm=PERMISSION)
REVOKE_PERMISSION: Final = Message(role=TEXT, key=BYTES, range_end=BYTES)
