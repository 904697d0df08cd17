"""Encodes the state of a member as a snapshot file that etcd's tools restore, in small steps."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import chain
from typing import Final, TypeAlias

from etcdpy.server.etcd_files.bbolt import writer
from etcdpy.server.etcd_files.bbolt.writer import Item
from etcdpy.server.etcd_files.snapshot import buckets
from etcdpy.server.etcd_files.snapshot.buckets import NUMBER, REVISION, REVISION_BYTES, SEPARATOR, TOMBSTONE
from etcdpy.server.sorting import sorted_in_steps
from etcdpy.server.v3.auth.model import UNUSABLE_HASH, AuthState, Permission, User
from etcdpy.server.v3.grpc.records import Parts, record_size
from etcdpy.server.v3.grpc.wire import LENGTH, VARINT, message_field, number_field
from etcdpy.server.v3.state_machine import VersionedStateMachine
from etcdpy.server.v3.store.frozen import FrozenKeys
from etcdpy.server.v3.store.leases import Lease
from etcdpy.server.v3.store.record import Record

Pieces: TypeAlias = Callable[[], Iterable[bytes]]
"""Returns the same dump of v2 each time. An empty piece only lets other work run."""

_pack_revision: Final[Callable[..., bytes]] = REVISION.pack


def encoded_from(v2: Pieces, versions: FrozenKeys, v3: VersionedStateMachine, now_ns: int) -> Iterator[bytes]:
    """Yields the database, and its SHA-256 as the last piece. Each piece takes little time, and many are empty. `v3`
    may change as soon as this function returns. `now_ns` is the cluster's time."""
    keys, auth = v3.store.keys, v3.auth
    content: writer.Buckets = {
        **dict.fromkeys(buckets.MEMBERSHIP, tuple),
        buckets.KEYS: partial(_entries, versions, keys.revision),
        buckets.META: _compaction(keys.compacted).copy,
        buckets.LEASES: partial(_leases, keys.leases.unordered()),
        buckets.ALARMS: _alarms(v3).copy,
        buckets.AUTH: _auth(auth).copy,
        buckets.USERS: partial(_users, auth.users.copy()),
        buckets.ROLES: partial(_roles, auth.roles.copy()),
        buckets.V2: partial(_v2, v2, now_ns),
    }
    return _with_hash(writer.encoded(content, lengths={buckets.KEYS: partial(_lengths, versions, keys.revision)}))


def _with_hash(pieces: Iterator[bytes]) -> Iterator[bytes]:
    checksum = hashlib.sha256()
    for piece in pieces:
        if piece:
            checksum.update(piece)
        yield piece
    yield checksum.digest()


def key_entries(versions: FrozenKeys) -> Iterator[tuple[Record, bytes, bytes] | None]:
    """Each version, with its key and its value in the bucket `key`. None only lets other work run."""
    revision, number = 1, 0
    for record in versions.by_revision():
        if record is None:
            yield None
            continue
        number = max(number + 1 if record.mod_revision == revision else 0, versions.sub_revision(record))
        revision = record.mod_revision
        place = _pack_revision(revision, SEPARATOR, number)
        if record.version:
            parts = Parts()
            parts.add_key_value(record, True)
            yield record, place, parts.joined()
        else:
            yield record, place + TOMBSTONE, _tombstone(record)


def _entries(versions: FrozenKeys, last: int) -> Iterator[Item | None]:
    revision = 1
    for entry in key_entries(versions):
        if entry is None:
            yield None
        else:
            revision = entry[0].mod_revision
            yield entry[1], entry[2]
    if revision < last:
        # A restore has raised the revision. `etcdutl` takes the revision from the last entry, and no key is empty.
        yield _pack_revision(last, SEPARATOR, 0) + TOMBSTONE, b""


def _lengths(versions: FrozenKeys, last: int) -> Iterator[tuple[int, int] | None]:
    """Those of `_entries`, without copying a value."""
    revision = 1
    for record in versions.by_revision():
        if record is None:
            yield None
            continue
        revision = record.mod_revision
        if record.version:
            yield REVISION_BYTES, record_size(record, True)
        else:
            yield REVISION_BYTES + len(TOMBSTONE), len(_tombstone(record))
    if revision < last:
        yield REVISION_BYTES + len(TOMBSTONE), 0


def _tombstone(record: Record) -> bytes:
    return message_field(1 << 3 | LENGTH, record.key)


def _compaction(compacted: int) -> list[Item]:
    names = [buckets.FINISHED_COMPACTION, buckets.SCHEDULED_COMPACTION] if compacted >= 0 else []
    return [(name, REVISION.pack(compacted, SEPARATOR, 0)) for name in names]


def _leases(leases: list[Lease]) -> Iterator[Item | None]:
    """Without `remaining_ttl`: an etcd without lease checkpoints would renew the lease only for that time, for ever.
    The id and the TTL of a lease never change."""
    in_order = yield from sorted_in_steps(leases, _lease_key)
    for lease in in_order:
        yield _lease_key(lease), number_field(1 << 3 | VARINT, lease.id) + number_field(2 << 3 | VARINT, lease.ttl)


def _lease_key(lease: Lease) -> bytes:
    return NUMBER.pack(lease.id)


def _alarms(v3: VersionedStateMachine) -> list[Item]:
    return sorted((buckets.Alarm(member_id=member, kind=kind).SerializeToString(), b"") for member, kind in v3.alarms)


def _auth(auth: AuthState) -> list[Item]:
    return [(buckets.AUTH_ENABLED, bytes([auth.enabled])), (buckets.AUTH_REVISION, NUMBER.pack(auth.revision))]


def _users(users: dict[str, User]) -> Iterator[Item | None]:
    names = yield from sorted_in_steps(list(users), _bytes)
    for name in names:
        user = users[name]
        message = buckets.User(
            name=_bytes(name),
            password=b"" if user.password_hash == UNUSABLE_HASH else _bytes(user.password_hash),
            roles=map(_bytes, user.roles),
            options={"no_password": not user.password_hash},
        )
        yield _bytes(name), message.SerializeToString()


def _roles(roles: dict[str, tuple[Permission, ...]]) -> Iterator[Item | None]:
    names = yield from sorted_in_steps(list(roles), _bytes)
    for name in names:
        permissions = [{"kind": one.kind, "key": one.key, "range_end": one.end} for one in roles[name]]
        yield _bytes(name), buckets.Role(name=_bytes(name), permissions=permissions).SerializeToString()
        yield None


def _v2(pieces: Pieces, now_ns: int) -> Iterator[Item | None]:
    number = 0
    for piece in chain([NUMBER.pack(now_ns)], pieces()):
        if piece:
            yield NUMBER.pack(number), piece
            number += 1
        yield None


def _bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")
