"""Reads and writes of keys."""

from __future__ import annotations

import random
from collections.abc import Callable
from contextlib import suppress
from typing import Final, TypeAlias

from etcdpy.base.protocol import methods
from etcdpy.base.protocol.kinds import Fields
from etcdpy.client.errors import CompareFailed, EtcdError, KeyExists, Unavailable, UnknownOutcome
from etcdpy.client.flow import Flow, Sleep, now
from etcdpy.client.v3 import leases
from etcdpy.client.v3.codec import to_bytes
from etcdpy.client.v3.session import Request, Session
from etcdpy.client.v3.transactions import Delete, Key, Put, transact
from etcdpy.client.v3.values import Data, Item, Items, LeaseOrId, key_range, read_item, revision_of, validate_number

Modifier: TypeAlias = Callable[[Item | None], Data | None]
"""A function for `modify` that maps the current item to the new value. None stands for an absent key."""

LONGEST_BACKOFF_SECONDS: Final = 0.05
"""Between the attempts of `modify`."""


def read(
    session: Session, fields: Fields, revision: int | None = None, quorum: bool = True, timeout: float | None = None
) -> Flow[Fields]:
    if revision is not None:
        validate_number("revision", revision)
        fields["revision"] = revision
    if not quorum:
        fields["serializable"] = True
    return session.ask(Request(methods.RANGE, fields, needs_leader=quorum), timeout)


def get(session: Session, key: Data, revision: int | None = None, quorum: bool = True) -> Flow[Item | None]:
    found = (yield from read(session, {"key": to_bytes("key", key)}, revision, quorum)).get("kvs")
    return read_item(found[0]) if found else None


def get_all(
    session: Session, keys: Fields, limit: int | None, keys_only: bool, revision: int | None, quorum: bool
) -> Flow[Items]:
    validate_number("limit", limit)
    fields = {**keys, "limit": limit, "keys_only": keys_only}
    response = yield from read(session, fields, revision, quorum)
    return Items(map(read_item, response.get("kvs", ())), revision or revision_of(response))


def count(session: Session, prefix: Data) -> Flow[int]:
    return int((yield from read(session, {**key_range(prefix, prefix=True), "count_only": True})).get("count", 0))


class Scan:
    """Reads a range page by page, all at the revision of the first one."""

    def __init__(
        self, session: Session, keys: Fields, page: int, start: Data | None = None, keys_only: bool = False
    ) -> None:
        validate_number("page", page, lowest=1)
        self._session = session
        self._fields = {**keys, "limit": page, "keys_only": keys_only}
        self.revision = 0
        self.has_more = True
        if start is not None:
            self._fields["key"] = first = max(keys["key"], to_bytes("start", start))
            self.has_more = keys["range_end"] == b"\0" or first < keys["range_end"]

    def next_page(self) -> Flow[list[Item]]:
        response = yield from read(self._session, self._fields, self.revision)
        found = response.get("kvs", ())
        self.revision = self.revision or revision_of(response)
        self.has_more = bool(found and response.get("more"))
        if found:
            self._fields["key"] = found[-1]["key"] + b"\0"
        return [*map(read_item, found)]


def put(session: Session, key: Data, value: Data, lease: LeaseOrId, ttl: int | None) -> Flow[int]:
    operation = Put(key, value, lease)
    return _put(session, operation) if ttl is None else _with_ttl(session, operation, ttl, _put)


def create(session: Session, key: Data, value: Data, lease: LeaseOrId, ttl: int | None) -> Flow[int]:
    operation = Put(key, value, lease)
    return _create(session, operation) if ttl is None else _with_ttl(session, operation, ttl, _create)


def _put(session: Session, operation: Put) -> Flow[int]:
    return revision_of((yield from session.ask(Request(methods.PUT, operation.fields, writes=True))))


def _create(session: Session, operation: Put) -> Flow[int]:
    key = operation.fields["key"]
    result = yield from transact(session, [Key(key).create_revision == 0], [operation])
    if not result:
        raise KeyExists("the key already exists", cause=key.decode("utf-8", "backslashreplace"), index=result.revision)
    return result.revision


def _with_ttl(session: Session, operation: Put, ttl: int, write: Callable[[Session, Put], Flow[int]]) -> Flow[int]:
    if "lease" in operation.fields:
        raise ValueError(f"ttl {ttl!r}: a key has either a lease or a ttl")
    operation.fields["lease"] = lease = yield from leases.grant(session, ttl)
    try:
        return (yield from write(session, operation))
    except (Unavailable, UnknownOutcome):
        raise
    except EtcdError:
        with suppress(EtcdError):
            yield from leases.revoke(session, lease)
        raise


def delete(session: Session, key: Data, *, prefix: bool) -> Flow[int]:
    operation = Delete(key, prefix=prefix)
    return operation.result((yield from session.ask(Request(methods.DELETE_RANGE, operation.fields, writes=True))), 0)


def modify(session: Session, key: Data, function: Modifier) -> Flow[Item | None]:
    deadline = now() + session.timeout
    backoff = 0.001
    while True:
        old = yield from get(session, key)
        value = function(old)
        if value is None and old is None:
            return None
        operation = Delete(key) if value is None else Put(key, value)
        if value is not None and old is not None:
            operation.fields["ignore_lease"] = True
        result = yield from transact(session, [Key(key).mod_revision == (old.mod_revision if old else 0)], [operation])
        name = operation.fields["key"].decode("utf-8", "surrogateescape")
        if result and value is None:
            return None
        if result:
            old = old or Item(name, b"", result.revision, 0, 0, 0)
            return old._replace(value=operation.fields["value"], mod_revision=result.revision, version=old.version + 1)
        if now() >= deadline:
            raise CompareFailed(f"others kept changing the key for {session.timeout} s", 0, name, result.revision)
        yield Sleep(random.uniform(0, backoff))
        backoff = min(2 * backoff, LONGEST_BACKOFF_SECONDS)
