"""The errors of the client. There is one class for each error that callers may handle. All are `EtcdError`s."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any


class EtcdError(Exception):
    """An error response of the cluster, or a missing response.

    `code` is etcd's error code in v2, gRPC's status in v3, or 0 if there is none. `message` is etcd's text. In v2,
    `cause` is usually the key with the error, and `index` is the store's index at that time."""

    def __init__(self, message: str, code: int = 0, cause: str = "", index: int = 0) -> None:
        super().__init__(message, code, cause, index)
        self.message = message
        self.code = code
        self.cause = cause
        self.index = index

    def __str__(self) -> str:
        text = f"{self.message}: {self.cause}" if self.cause else self.message
        return f"{text} (error {self.code})" if self.code else text


class Unavailable(EtcdError):
    """No member answered, and nothing was changed. `reasons` has the reason for each URL. `unreachable` has the URLs
    where the network failed or timed out, as opposed to TLS or HTTP."""

    def __init__(
        self,
        message: str,
        code: int = 0,
        cause: str = "",
        index: int = 0,
        *,
        reasons: Mapping[str, str] | None = None,
        unreachable: Iterable[str] = (),
    ) -> None:
        """`pickle` and Celery call it with the arguments of `EtcdError`."""
        self.reasons = dict(reasons or {})
        cause = cause or "; ".join(f"{url}: {reason}" for url, reason in self.reasons.items())
        super().__init__(message, code, cause, index)
        self.unreachable = frozenset(unreachable)


class NoV2Api(EtcdError):
    """The store doesn't serve the v2 API. Nothing was changed."""


class UnknownOutcome(EtcdError):
    """There was no answer to a write in time. It may have taken effect, or may still do so."""


class ClientClosed(EtcdError):
    """`close` was called on this client."""


class KeyNotFound(EtcdError):
    """There is no such key."""


class CompareFailed(EtcdError):
    """The key has another value or index than expected, or other writers have kept `modify` from finishing."""


class NotAFile(EtcdError):
    """The operation needs a key with a value, but this one is a directory."""


class NotADirectory(EtcdError):
    """A part of the path is a key with a value, not a directory."""


class KeyExists(EtcdError):
    """The key can't be created because it already exists."""


class RootIsReadOnly(EtcdError):
    """`/` itself cannot be changed."""


class DirectoryNotEmpty(EtcdError):
    """Only a `recursive` delete removes a directory with something in it."""


class PermissionDenied(EtcdError):
    """The name or password is wrong, or the user has no permission for this."""


class HistoryCleared(EtcdError):
    """The requested index or revision is too old. v2 keeps the last 1,000 events, and v3 those since a compaction."""


class InvalidRequest(EtcdError):
    """The server did not understand the request."""


class LeaseLost(EtcdError):
    """A lock, an election or a lease ended before its holder released it, or a request names a lease that is gone."""


BY_CODE: dict[int, type[EtcdError]] = {
    100: KeyNotFound,
    101: CompareFailed,
    102: NotAFile,
    104: NotADirectory,
    105: KeyExists,
    107: RootIsReadOnly,
    108: DirectoryNotEmpty,
    110: PermissionDenied,
    **dict.fromkeys(range(200, 213), InvalidRequest),
    401: HistoryCleared,
}


def from_body(status: int, body: Any) -> EtcdError:
    """Converts the JSON of an error response. `/v2/keys` has error codes. The other endpoints have only a message."""
    fields = body if isinstance(body, dict) else {}
    unexplained = f"HTTP status {status}" if status >= 400 else "this is no answer of etcd"
    message = str(fields.get("message") or unexplained)
    code = int(fields.get("errorCode") or 0)
    kind = BY_CODE.get(code) or (PermissionDenied if status == 401 else EtcdError)
    return kind(message, code, str(fields.get("cause") or ""), int(fields.get("index") or 0))
