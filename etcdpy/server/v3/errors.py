"""The errors of etcd's v3 API (etcd 3.5, api/v3rpc/rpctypes/error.go).

Clients recognise an error by its text, so each letter matters.
"""

from __future__ import annotations

from typing import Final, NamedTuple


class ErrorKind(NamedTuple):
    """`code` is the status code of gRPC. The JSON gateway derives the HTTP status from it."""

    code: int
    message: str


UNKNOWN: Final = 2
INVALID_ARGUMENT: Final = 3
NOT_FOUND: Final = 5
PERMISSION_DENIED: Final = 7
RESOURCE_EXHAUSTED: Final = 8
FAILED_PRECONDITION: Final = 9
OUT_OF_RANGE: Final = 11
UNIMPLEMENTED: Final = 12
UNAVAILABLE: Final = 14
DATA_LOSS: Final = 15
UNAUTHENTICATED: Final = 16


def _kind(code: int, text: str) -> ErrorKind:
    return ErrorKind(code, f"etcdserver: {text}")


EMPTY_KEY: Final = _kind(INVALID_ARGUMENT, "key is not provided")
KEY_NOT_FOUND: Final = _kind(INVALID_ARGUMENT, "key not found")
VALUE_PROVIDED: Final = _kind(INVALID_ARGUMENT, "value is provided")
LEASE_PROVIDED: Final = _kind(INVALID_ARGUMENT, "lease is provided")
TOO_MANY_OPERATIONS: Final = _kind(INVALID_ARGUMENT, "too many operations in txn request")
DUPLICATE_KEY: Final = _kind(INVALID_ARGUMENT, "duplicate key given in txn request")
INVALID_SORT_OPTION: Final = _kind(INVALID_ARGUMENT, "invalid sort option")
REQUEST_TOO_LARGE: Final = _kind(INVALID_ARGUMENT, "request is too large")
COMPACTED: Final = _kind(OUT_OF_RANGE, "mvcc: required revision has been compacted")
FUTURE_REVISION: Final = _kind(OUT_OF_RANGE, "mvcc: required revision is a future revision")
CANCELED: Final = ErrorKind(1, "context canceled")
NO_SPACE: Final = _kind(RESOURCE_EXHAUSTED, "mvcc: database space exceeded")
TOO_MANY_REQUESTS: Final = _kind(RESOURCE_EXHAUSTED, "too many requests")
CORRUPT: Final = _kind(DATA_LOSS, "corrupt cluster")
LEASE_NOT_FOUND: Final = _kind(NOT_FOUND, "requested lease not found")
LEASE_EXISTS: Final = _kind(FAILED_PRECONDITION, "lease already exists")
LEASE_TTL_TOO_LARGE: Final = _kind(OUT_OF_RANGE, "too large lease TTL")
EMPTY_WATCH_RANGE: Final = ErrorKind(UNKNOWN, "mvcc: watcher range is empty")
NO_LEADER: Final = _kind(UNAVAILABLE, "no leader")
NOT_CAPABLE: Final = _kind(UNAVAILABLE, "not capable")

MEMBER_NOT_FOUND: Final = _kind(NOT_FOUND, "member not found")
MEMBER_EXISTS: Final = _kind(FAILED_PRECONDITION, "member ID already exist")
PEER_URL_EXISTS: Final = _kind(FAILED_PRECONDITION, "Peer URLs already exists")
INVALID_MEMBER_URLS: Final = _kind(INVALID_ARGUMENT, "given member URLs are invalid")
NOT_A_LEARNER: Final = _kind(FAILED_PRECONDITION, "can only promote a learner member")
LEARNER_NOT_READY: Final = _kind(FAILED_PRECONDITION, "can only promote a learner member which is in sync with leader")
TOO_MANY_LEARNERS: Final = _kind(FAILED_PRECONDITION, "too many learner members in cluster")
NOT_LEADER: Final = _kind(FAILED_PRECONDITION, "not leader")
LEARNER_REFUSES: Final = _kind(UNAVAILABLE, "rpc not supported for learner")
BAD_TRANSFEREE: Final = _kind(FAILED_PRECONDITION, "bad leader transferee")

NO_ROOT_USER: Final = _kind(FAILED_PRECONDITION, "root user does not exist")
NO_ROOT_ROLE: Final = _kind(FAILED_PRECONDITION, "root user does not have root role")
USER_EXISTS: Final = _kind(FAILED_PRECONDITION, "user name already exists")
EMPTY_USER: Final = _kind(INVALID_ARGUMENT, "user name is empty")
USER_NOT_FOUND: Final = _kind(FAILED_PRECONDITION, "user name not found")
ROLE_EXISTS: Final = _kind(FAILED_PRECONDITION, "role name already exists")
EMPTY_ROLE: Final = _kind(INVALID_ARGUMENT, "role name is empty")
ROLE_NOT_FOUND: Final = _kind(FAILED_PRECONDITION, "role name not found")
ROLE_NOT_GRANTED: Final = _kind(FAILED_PRECONDITION, "role is not granted to the user")
PERMISSION_NOT_GRANTED: Final = _kind(FAILED_PRECONDITION, "permission is not granted to the role")
PERMISSION_NOT_GIVEN: Final = _kind(INVALID_ARGUMENT, "permission not given")
INVALID_AUTH_MANAGEMENT: Final = _kind(INVALID_ARGUMENT, "invalid auth management")
AUTH_FAILED: Final = _kind(INVALID_ARGUMENT, "authentication failed, invalid user ID or password")
TOO_MANY_LOGINS: Final = _kind(UNAVAILABLE, "too many logins are waiting: try again")
AUTH_NOT_ENABLED: Final = _kind(FAILED_PRECONDITION, "authentication is not enabled")
INVALID_TOKEN: Final = _kind(UNAUTHENTICATED, "invalid auth token")
OLD_AUTH_REVISION: Final = _kind(INVALID_ARGUMENT, "revision of auth store is old")
DENIED: Final = _kind(PERMISSION_DENIED, "permission denied")
ONLY_V2_ROOT: Final = _kind(
    UNAUTHENTICATED,
    "the v2 API has authentication: log in as its user root, with HTTP Basic or --user, or enable authentication in v3",
)


class RequestError(Exception):
    """A refused request. The client gets the code and the text of `kind`."""

    def __init__(self, kind: ErrorKind) -> None:
        super().__init__(kind)
        self.kind = kind

    def __str__(self) -> str:
        return self.kind.message


class NotReady(RequestError):
    """The member has not caught up since its startup. The call had no effect, so any member may get it again."""
