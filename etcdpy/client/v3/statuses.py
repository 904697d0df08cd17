"""What a status of gRPC means. etcd's versions give the same refusal different codes, so its text decides first."""

from __future__ import annotations

from typing import Final

from etcdpy.client.errors import EtcdError, HistoryCleared, InvalidRequest, LeaseLost, PermissionDenied
from etcdpy.client.flow import Reply

UNAUTHENTICATED: Final = 16
LEASE_EXISTS: Final = "lease already exists"
LEASE_NOT_FOUND: Final = "requested lease not found"
DISK_IS_FULL: Final = "etcdserver: no space left on device"
AUTH_IS_OFF: Final = "authentication is not enabled"

_NEEDS_LOGIN: Final = (
    "invalid auth token",
    "user name is empty",
    "revision of auth store is old",
    "revision in header is old",  # the same in etcd 3.4
)
_NOT_RUN: Final = ("etcdserver: no leader", "rpc not supported for learner", DISK_IS_FULL)
_UNCERTAIN: Final = (1, 2, 4, 13, 14)
"""CANCELLED, UNKNOWN, DEADLINE_EXCEEDED, INTERNAL and UNAVAILABLE."""

_BY_TEXT: Final[dict[str, type[EtcdError]]] = {
    **dict.fromkeys((*_NEEDS_LOGIN, "permission denied", "invalid user ID or password"), PermissionDenied),
    "password was given for no password user": PermissionDenied,
    "required revision has been compacted": HistoryCleared,
    LEASE_NOT_FOUND: LeaseLost,
    "unhealthy cluster": EtcdError,
}
_BY_CODE: Final[dict[int, type[EtcdError]]] = {3: InvalidRequest, 7: PermissionDenied, 11: InvalidRequest}
_CODES_BY_NAME: Final = {"InvalidArgument": 3, "PermissionDenied": 7, "Unavailable": 14, "Unauthenticated": 16}


def needs_login(error: EtcdError) -> bool:
    return error.message.endswith(_NEEDS_LOGIN)


def was_not_run(reply: Reply) -> bool:
    """Whether this member can't serve the call, and even a write may go to another one."""
    return reply.text.endswith(_NOT_RUN)


def refusal_of(reply: Reply) -> EtcdError | None:
    """The error for a status by which the cluster has refused the call. None if it is only a failure of the member."""
    kind = _BY_TEXT.get(reply.text.rpartition(": ")[2].removeprefix("authentication failed, "))
    if reply.code == UNAUTHENTICATED:
        kind = PermissionDenied
    elif reply.code == 8 and "larger than max" in reply.text:
        kind = InvalidRequest
    elif kind is None and (reply.code in _UNCERTAIN or was_not_run(reply)):
        return None
    return (kind or _BY_CODE.get(reply.code, EtcdError))(reply.text, reply.code)


def of_cancel_reason(reason: str) -> Reply:
    """The status in a refused watch, such as "rpc error: code = PermissionDenied desc = etcdserver: …"."""
    head, _, text = reason.rpartition(" desc = ")
    return Reply(_CODES_BY_NAME.get(head.rpartition(" ")[2], 9), text or "the member has cancelled the watch")
