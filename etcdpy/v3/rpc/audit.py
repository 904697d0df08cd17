"""Adds the changes that clients make through the v3 API to the audit log."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from typing import Final

from etcdpy.http.request import Request
from etcdpy.login.credentials import Credentials
from etcdpy.process.audit_log import REFUSED, AuditLog
from etcdpy.v3.errors import DENIED, EMPTY_USER, INVALID_TOKEN, RESOURCE_EXHAUSTED, UNAVAILABLE, RequestError
from etcdpy.v3.gateway.json_codec import Fields
from etcdpy.v3.service import Service

_READS: Final = frozenset(
    ("range", "timetolive", "leases", "list", "get", "status", "hash", "hashkv", "defragment", "authenticate")
)
"""The last parts of the paths that change nothing."""

_SUBJECTS: Final = ("key", "user", "name", "role", "ID", "targetID")
"""The first of these fields in a request names the thing that it changes."""


class Audit:
    def __init__(
        self, log: AuditLog, service: Service, v2_user: Callable[[Credentials], Awaitable[str | None]]
    ) -> None:
        self._log = log
        self._service = service
        self._v2_user = v2_user

    async def call(self, request: Request, fields: Fields, execute: Callable[[], Awaitable[Fields]]) -> Fields:
        """Executes the request, and writes a line for each change or refusal."""
        path = request.path.split("/", 2)[2]
        if path.rpartition("/")[2] in _READS or (path == "maintenance/alarm" and not fields.get("action")):
            return await execute()
        # The client may disconnect, which cancels this call but not the change.
        return await asyncio.shield(self._change(path, request, fields, execute))

    async def _change(
        self, path: str, request: Request, fields: Fields, execute: Callable[[], Awaitable[Fields]]
    ) -> Fields:
        user = ""
        try:
            caller = self._service.identify(request.authorization or None)  # first: the change may end the token
            user = caller.user if caller else (await self._v2_user(request.credentials) or "")
            answer = await execute()
        except RequestError as refusal:
            if refusal.kind in (DENIED, EMPTY_USER, INVALID_TOKEN):
                self._log.add(user, request.address, REFUSED, _subject(fields), 0)
            elif refusal.kind.code in (UNAVAILABLE, RESOURCE_EXHAUSTED):  # a timeout, or the answer is too large
                self._log.add(user, request.address, f"v3/{path}", _subject(fields), 0)
            raise
        revision = answer.get("header", {}).get("revision", 0)
        for action, subject in _changes(path, fields, answer):
            self._log.add(user, request.address, f"v3/{action}", subject, revision)
        return answer


def _changes(path: str, request: Fields, answer: Fields) -> Iterator[tuple[str, str]]:
    """The action and the subject of each change. For a transaction, these are the writes that it has executed."""
    if path != "kv/txn":
        yield path, _subject(request) or _subject(answer.get("member", answer))
        return
    executed = request.get("success" if answer["succeeded"] else "failure", ())
    for operation, result in zip(executed, answer["responses"], strict=True):
        for name, inner_path in (("put", "kv/put"), ("delete_range", "kv/deleterange"), ("txn", "kv/txn")):
            if f"request_{name}" in operation:
                yield from _changes(inner_path, operation[f"request_{name}"], result[f"response_{name}"])


def _subject(message: Fields) -> str:
    found = next((message[name] for name in _SUBJECTS if message.get(name)), "")
    if not isinstance(found, bytes):
        return str(found)
    return b"..".join(filter(None, (found, message.get("range_end")))).decode("utf-8", "backslashreplace")
