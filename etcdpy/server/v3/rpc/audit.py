"""Adds the changes that clients make through the v3 API to the audit log."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from etcdpy.base.protocol import methods
from etcdpy.base.protocol.methods import Method
from etcdpy.server.process.audit_log import BLOCKED, REFUSED, AuditLog
from etcdpy.server.v3.commands import DeleteRange, Put, Txn
from etcdpy.server.v3.errors import (
    EMPTY_USER,
    PERMISSION_DENIED,
    RESOURCE_EXHAUSTED,
    UNAUTHENTICATED,
    UNAVAILABLE,
    ErrorKind,
    RequestError,
)

AUDIT_BLOCKED: Final = ErrorKind(UNAVAILABLE, f"etcdserver: {BLOCKED}")

_SUBJECTS: Final = ("key", "user", "name", "role", "ID", "targetID")
"""The first of these fields in a request names the thing that it changes."""


class Audit:
    """A `request` is the fields of a message, or a command for keys. The same holds for a `response` and results."""

    def __init__(self, log: AuditLog) -> None:
        self.log = log

    def add(self, method: Method, request: Any, result: Any, user: str, address: str) -> None:
        """`result` is the response or a RequestError."""
        if isinstance(result, RequestError):
            self._failed(method, request, result, user, address)
        else:
            self._changed(method, request, result, user, address)

    def _changed(self, method: Method, request: Any, response: Any, user: str, address: str) -> None:
        if isinstance(request, dict):
            revision = response.get("header", {}).get("revision", 0)
            subject = _subject(request) or _subject(response.get("member", response))
            self.log.add(user, address, _action(method), subject, revision)
        else:
            for inner, write in _writes(request, response):
                self.log.add(user, address, _action(inner), _subject(write), response.revision)

    def _failed(self, method: Method, request: Any, error: RequestError, user: str, address: str) -> None:
        """There is a line for a refusal, and for a change that may have happened."""
        if error.kind == EMPTY_USER or error.kind.code in (PERMISSION_DENIED, UNAUTHENTICATED):
            self.log.add(user, address, REFUSED, _subject(request), 0)
        elif error.kind.code in (UNAVAILABLE, RESOURCE_EXHAUSTED):
            self.log.add(user, address, _action(method), _subject(request), 0)


def _action(method: Method) -> str:
    return f"v3/{method.routes[0]}"


def _writes(command: Any, result: Any) -> Iterator[tuple[Method, Put | DeleteRange]]:
    """The writes that a command has executed."""
    if isinstance(command, Put):
        yield methods.PUT, command
    elif isinstance(command, DeleteRange):
        yield methods.DELETE_RANGE, command
    elif isinstance(command, Txn):
        executed = command.success if result.succeeded else command.failure
        for operation, its_result in zip(executed, result.responses, strict=True):
            yield from _writes(operation, its_result)


def _subject(request: Any) -> str:
    if isinstance(request, dict):
        message = request.get("leader", request)
        found, end = next((message[name] for name in _SUBJECTS if message.get(name)), ""), message.get("range_end")
    else:
        found, end = getattr(request, "key", ""), getattr(request, "end", b"")
    return (
        b"..".join(filter(None, (found, end))).decode("utf-8", "backslashreplace")
        if isinstance(found, bytes)
        else str(found)
    )
