"""`snapshot log`: what has happened to keys. The log has only commands, so their effects come from a replay."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Final, NamedTuple

from etcdpy.recovery.archive.playback import Playback
from etcdpy.recovery.archive.timeline import Span
from etcdpy.server.etcd_files.snapshot.file import Progress
from etcdpy.server.v2.store.store import Store

REQUEST: Final = "request"
EXPIRY: Final = "expiry"
REVOCATION: Final = "revocation"


class Change(NamedTuple):
    """For v2, `revision` is its index, and `action` that of its event. The `cause` is a client's `REQUEST` for this
    key, the `EXPIRY` of its lease or TTL, or the `REVOCATION` of its lease."""

    time: int
    revision: int
    action: str
    key: bytes
    api: str
    cause: str


def list_changes(span: Span, prefix: bytes, since: int, emit: Callable[[Change], object], progress: Progress) -> str:
    """Also lists the removal of a v2 directory above the prefix. Returns `Playback.mismatch` with the name of the base.
    Raises the errors of `Playback.run`."""
    base = next((base for base in reversed(span.bases) if base.time < since), span.first)
    v2 = Store(history_capacity=sys.maxsize)  # any number of keys can expire in one step
    playback, revision = Playback(span, base, progress, v2), base.revision
    counters, expired, ended = playback.machine.v3.store.counters, 0, 0

    def forget_events() -> None:
        v2.history.load((), v2.index)

    def emit_step() -> None:
        """A step ends at most one lease, and then changes no other key."""
        nonlocal revision, expired, ended
        keys, time = playback.machine.v3.store.keys, playback.time
        if time >= since:
            cause = REVOCATION if counters.leases_revoked > ended else REQUEST
            cause = EXPIRY if counters.leases_expired > expired else cause
            for record in keys.history.at(keys.revision) if keys.revision > revision else ():
                if record.key.startswith(prefix):
                    action = "put" if record.version else "delete"
                    emit(Change(time, keys.revision, action, record.key, "v3", cause))
            for event in filter(None, v2.history.slots()):
                key = event.node.key.encode("utf-8", "surrogateescape")
                removes_tree = event.node.dir and event.action in ("delete", "expire")
                if key.startswith(prefix) or (removes_tree and prefix.startswith(key + b"/")):
                    cause = EXPIRY if event.action == "expire" else REQUEST
                    emit(Change(time, event.index, event.action, key, "v2", cause))
        revision, expired, ended = keys.revision, counters.leases_expired, counters.leases_revoked
        forget_events()

    playback.after_load, playback.after_step = forget_events, emit_step
    return playback.run().mismatch and f"{base.path}: {playback.mismatch}"
