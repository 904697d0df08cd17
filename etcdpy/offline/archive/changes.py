"""`snapshot log`: what has happened to keys. The log has only commands, so their effects come from a replay."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import NamedTuple

from etcdpy.etcd_snapshot.file import Progress
from etcdpy.offline.archive.folder import Span
from etcdpy.offline.archive.playback import Playback
from etcdpy.v2.store.store import Store


class Change(NamedTuple):
    """For v2, `revision` is its index, and `action` that of its event."""

    time: int
    revision: int
    action: str
    key: bytes
    api: str


def list_changes(span: Span, prefix: bytes, since: int, emit: Callable[[Change], object], progress: Progress) -> None:
    """Also lists the removal of a v2 directory above the prefix. Raises the errors of `Playback.run`."""
    base = next((base for base in reversed(span.bases) if base.time < since), span.first)
    v2 = Store(history_capacity=sys.maxsize)  # any number of keys can expire in one step
    playback, revision = Playback(span, base, progress, v2), base.revision

    def forget_events() -> None:
        v2.history.load((), v2.index)

    def emit_step() -> None:
        nonlocal revision
        keys, time = playback.machine.v3.store.keys, playback.time
        if time >= since:
            for record in keys.history.at(keys.revision) if keys.revision > revision else ():
                if record.key.startswith(prefix):
                    emit(Change(time, keys.revision, "put" if record.version else "delete", record.key, "v3"))
            for event in filter(None, v2.history.slots()):
                key = event.node.key.encode("utf-8", "surrogateescape")
                removes_tree = event.node.dir and event.action in ("delete", "expire")
                if key.startswith(prefix) or (removes_tree and prefix.startswith(key + b"/")):
                    emit(Change(time, event.index, event.action, key, "v2"))
        revision = keys.revision
        forget_events()

    playback.after_load, playback.after_step = forget_events, emit_step
    playback.run()
