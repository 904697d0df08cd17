"""Loads a snapshot file of etcd as the first state of a new cluster."""

from __future__ import annotations

from collections.abc import Iterator

from etcdpy.server.etcd_files.bbolt.pages import DamagedFile
from etcdpy.server.etcd_files.snapshot import buckets
from etcdpy.server.etcd_files.snapshot.buckets import NUMBER
from etcdpy.server.etcd_files.snapshot.file import SnapshotFile, decoded
from etcdpy.server.etcd_files.snapshot.versions import store_rows
from etcdpy.server.snapshot_rows import packed
from etcdpy.server.v2.state_machine import EtcdStateMachine
from etcdpy.server.v3.auth.model import UNUSABLE_HASH, AuthState, Permission, User
from etcdpy.server.v3.state_machine import VersionedStateMachine
from etcdpy.server.v3.store import snapshot


def load(file: SnapshotFile, v2: EtcdStateMachine, v3: VersionedStateMachine) -> None:
    """Fills two new state machines. TTLs and leases stop until the new cluster's first command. The v3 revision is
    that of the file, and the caller must raise the v2 index. Raises ValueError and OSError."""
    v3.store.restore(snapshot.load(store_pieces(file)))
    load_without_store(file, v2, v3)
    v3.is_stopped = not v3.is_empty


def load_without_store(file: SnapshotFile, v2: EtcdStateMachine, v3: VersionedStateMachine) -> None:
    """Like `load`, but leaves out the keys and leases of v3."""
    _load_v2(file, v2)
    _load_auth(file, v3.auth)
    alarms = (decoded(buckets.Alarm, key, buckets.ALARMS, key) for key, _ in file.items(buckets.ALARMS))
    v3.alarms = {(alarm.member_id, alarm.kind) for alarm in alarms if alarm.kind}
    v3.is_stopped = True


def store_pieces(file: SnapshotFile) -> Iterator[bytes]:
    """The keys and leases of v3, as the store dumps them. Raises ValueError and OSError."""
    return packed(store_rows(file))


def _load_v2(file: SnapshotFile, v2: EtcdStateMachine) -> None:
    saved_ns = 0
    if buckets.V2 in file.database.buckets:
        values = (value for _, value in file.items(buckets.V2))
        saved_ns = _number(next(values, b""), "the time in the v2 bucket")
        v2.load(values)
    v2.store.stop_ttls(saved_ns)


def _load_auth(file: SnapshotFile, auth: AuthState) -> None:
    settings = dict(file.items(buckets.AUTH))
    enabled = settings.get(buckets.AUTH_ENABLED, b"\0")
    if enabled not in (b"\0", b"\1"):
        raise DamagedFile(f"authEnabled is {enabled[:8].hex()!r}, expected '00' or '01'")
    auth.enabled = enabled == b"\1"
    auth.revision = max(1, _number(settings.get(buckets.AUTH_REVISION, bytes(NUMBER.size)), "authRevision"))
    for name, value in file.items(buckets.USERS):
        user = decoded(buckets.User, value, buckets.USERS, name)
        password_hash = "" if user.options.no_password else _text(user.password) or UNUSABLE_HASH
        auth.users[_text(name)] = User(password_hash, tuple(sorted(map(_text, user.roles))))
    for name, value in file.items(buckets.ROLES):
        permissions = decoded(buckets.Role, value, buckets.ROLES, name).permissions
        auth.roles[_text(name)] = tuple(Permission(one.key, one.range_end, one.kind) for one in permissions)


def _number(data: bytes, name: str) -> int:
    if len(data) != NUMBER.size:
        raise DamagedFile(f"{name} has {len(data)} bytes, expected {NUMBER.size}")
    return int(NUMBER.unpack(data)[0])


def _text(data: bytes) -> str:
    return data.decode("utf-8", "surrogateescape")
