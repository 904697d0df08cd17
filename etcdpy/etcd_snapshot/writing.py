"""Encodes the state of a member as a snapshot file that etcd's tools restore."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from functools import partial
from itertools import chain, groupby
from operator import attrgetter

from etcdpy.bbolt import writer
from etcdpy.bbolt.writer import Item
from etcdpy.etcd_snapshot import buckets
from etcdpy.etcd_snapshot.buckets import NUMBER, REVISION, SEPARATOR, TOMBSTONE, KeyValue
from etcdpy.v2.state_machine import EtcdStateMachine
from etcdpy.v3.auth.model import UNUSABLE_HASH, AuthState
from etcdpy.v3.commands import OPEN_END
from etcdpy.v3.state_machine import VersionedStateMachine
from etcdpy.v3.store import ranges
from etcdpy.v3.store.keyspace import Keyspace
from etcdpy.v3.store.record import Record

_REVISION_OF = attrgetter("mod_revision")


def encoded(v2: EtcdStateMachine, v3: VersionedStateMachine, now_ns: int) -> Iterator[bytes]:
    """Yields the database, and its SHA-256 as the last piece. The first pieces are empty (see `writer.encoded`). The
    state must not change until the end. `now_ns` is the cluster's time."""
    keys = v3.store.keys
    checksum = hashlib.sha256()
    content: writer.Buckets = {
        **dict.fromkeys(buckets.MEMBERSHIP, tuple),
        buckets.KEYS: partial(_versions, keys, _before_compaction(keys)),
        buckets.META: partial(_compaction, keys),
        buckets.LEASES: partial(_leases, keys),
        buckets.ALARMS: partial(_alarms, v3),
        buckets.AUTH: partial(_auth, v3.auth),
        buckets.USERS: partial(_users, v3.auth),
        buckets.ROLES: partial(_roles, v3.auth),
        buckets.V2: partial(_v2, v2, now_ns),
    }
    for piece in writer.encoded(content):
        checksum.update(piece)
        yield piece
    yield checksum.digest()


def _before_compaction(keys: Keyspace) -> list[Record]:
    """The versions that are older than the compacted revision, and still existed at it."""
    existing = ranges.at_revision(keys, b"\0", OPEN_END, keys.compacted) if keys.compacted > 1 else ()
    return sorted((record for record in existing if record.mod_revision < keys.compacted), key=_REVISION_OF)


def _versions(keys: Keyspace, before_compaction: list[Record]) -> Iterator[Item]:
    history = chain.from_iterable(map(keys.history.at, range(max(keys.compacted, 1), keys.revision + 1)))
    revision = 1
    for revision, changes in groupby(chain(before_compaction, history), _REVISION_OF):
        for number, record in enumerate(changes):
            place = REVISION.pack(revision, SEPARATOR, number)
            if record.version:
                yield place, _key_value(record)
            else:
                yield place + TOMBSTONE, KeyValue(key=record.key).SerializeToString()
    if revision < keys.revision:
        # A restore has raised the revision. `etcdutl` takes the revision from the last entry, and no key is empty.
        yield REVISION.pack(keys.revision, SEPARATOR, 0) + TOMBSTONE, b""


def _key_value(record: Record) -> bytes:
    data: bytes = KeyValue(
        key=record.key,
        create_revision=record.create_revision,
        mod_revision=record.mod_revision,
        version=record.version,
        value=record.value,
        lease=record.lease,
    ).SerializeToString()
    return data


def _compaction(keys: Keyspace) -> list[Item]:
    names = (buckets.FINISHED_COMPACTION, buckets.SCHEDULED_COMPACTION) if keys.compacted >= 0 else ()
    return [(name, REVISION.pack(keys.compacted, SEPARATOR, 0)) for name in names]


def _leases(keys: Keyspace) -> list[Item]:
    """Without `remaining_ttl`: an etcd without lease checkpoints would renew the lease only for that time, for ever."""
    return sorted(
        (NUMBER.pack(lease.id), buckets.Lease(id=lease.id, ttl=lease.ttl).SerializeToString()) for lease in keys.leases
    )


def _alarms(v3: VersionedStateMachine) -> list[Item]:
    return sorted((buckets.Alarm(member_id=member, kind=kind).SerializeToString(), b"") for member, kind in v3.alarms)


def _auth(auth: AuthState) -> list[Item]:
    return [(buckets.AUTH_ENABLED, bytes([auth.enabled])), (buckets.AUTH_REVISION, NUMBER.pack(auth.revision))]


def _users(auth: AuthState) -> Iterator[Item]:
    for name in sorted(auth.users, key=_bytes):
        user = auth.users[name]
        message = buckets.User(
            name=_bytes(name),
            password=b"" if user.password_hash == UNUSABLE_HASH else _bytes(user.password_hash),
            roles=map(_bytes, user.roles),
            options={"no_password": not user.password_hash},
        )
        yield _bytes(name), message.SerializeToString()


def _roles(auth: AuthState) -> Iterator[Item]:
    for name in sorted(auth.roles, key=_bytes):
        permissions = [{"kind": one.kind, "key": one.key, "range_end": one.end} for one in auth.roles[name]]
        yield _bytes(name), buckets.Role(name=_bytes(name), permissions=permissions).SerializeToString()


def _v2(v2: EtcdStateMachine, now_ns: int) -> Iterator[Item]:
    for number, piece in enumerate(chain([NUMBER.pack(now_ns)], v2.dump())):
        yield NUMBER.pack(number), piece


def _bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")
