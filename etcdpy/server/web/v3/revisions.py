"""The revisions of one key."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import dropwhile, islice
from typing import Any, Final

from etcdpy.server.v3.store.keyspace import Keyspace
from etcdpy.server.v3.store.record import Record
from etcdpy.server.web import values
from etcdpy.server.web.v3.leases import lease_name

PAGE_REVISIONS: Final = 20


def revisions(keys: Keyspace, key: bytes, newest: int, chosen: int) -> Mapping[str, Any]:
    """A page of the key's versions, from the revision `newest` back. `chosen` is the version at that revision, with
    its value and the one before. For both revisions, 0 is the present."""
    listed = list(islice(_versions(keys, key, newest), PAGE_REVISIONS + 1))
    shown = list(islice(_versions(keys, key, chosen), 2))
    with_values = [{**_version(record), "value": values.content(record.value)} for record in shown]
    return {
        "versions": [_version(record) for record in listed[:PAGE_REVISIONS]],
        "older": listed[-1].mod_revision if len(listed) > PAGE_REVISIONS else None,
        "chosen": with_values[0] if with_values else None,
        "previous": with_values[1] if len(with_values) > 1 else None,
        "compacted": keys.compacted,
    }


def _versions(keys: Keyspace, key: bytes, newest: int) -> Iterator[Record]:
    return dropwhile(lambda record: record.mod_revision > (newest or keys.revision), _not_compacted(keys, key))


def _not_compacted(keys: Keyspace, key: bytes) -> Iterator[Record]:
    """Older versions may still be in memory, but no client can read them."""
    record = keys.living.get(key) or keys.deleted.get(key)
    while record is not None and record.mod_revision > keys.compacted:
        yield record
        record = record.previous
    if record is not None and record.version:
        yield record


def _version(record: Record) -> Mapping[str, Any]:
    """The version of a deletion is 0."""
    return {
        "revision": record.mod_revision,
        "created": record.create_revision,
        "version": record.version,
        "lease": lease_name(record.lease) if record.lease else None,
        "size": len(record.value),
    }
