"""Snapshots (Raft paper, section 7): an old snapshot is ignored, and a snapshot of entries in the log deletes no
entries. A member relies on a snapshot only when its file is on disk with name and content. An installed
snapshot gives the same state as that of its creator."""

from __future__ import annotations

import zlib
from typing import Any

from cluster.codec import pack_value
from cluster.storage.snapshot_files import SnapshotName
from raft.messages import Message, MessageType, Snapshot
from tests.support.store_model import plain

SNAP = MessageType.SNAP


class SnapshotsInOrder:
    """`_made` has the fingerprint of the state when a snapshot was created, by its index."""

    def __init__(self, watch: Any) -> None:
        self._world = watch.world
        self._made: dict[int, int] = {}
        self._newest: dict[tuple[Any, int], Snapshot] = {}
        self._before: tuple[int, bool, Snapshot | None] = (0, False, None)

    def stepping(self, member: Any, raft: Any, message: Message) -> None:
        if message.type == SNAP and message.snapshot is not None:
            index, term = message.snapshot.index, message.snapshot.term
            self._before = raft.log.commit, raft.log.term(index) == term, raft.log.unstable.snapshot

    def stepped(self, member: Any, raft: Any, message: Message) -> None:
        if message.type != SNAP or raft.log.unstable.snapshot is not message.snapshot or message.snapshot is None:
            return
        commit, matched, pending = self._before
        if pending is message.snapshot:  # delivered twice, and still being saved
            return
        if message.snapshot.index <= commit:
            self._fail(member, f"installs a snapshot at {message.snapshot.index}, but has already committed {commit}")
        if matched:
            self._fail(member, f"deletes its log for a snapshot at {message.snapshot.index}, which is in its log")

    def sending(self, member: Any, message: Message) -> None:
        self._check_marks(member)

    def after_step(self, member: Any, raft: Any) -> None:
        self._check_marks(member)
        newest = member.files.storage.last_snapshot
        if self._newest.setdefault((member, member.life), newest) is not newest:
            self._newest[member, member.life] = newest
            if not member.rotten and not member.disk.is_durable(member.files.snapshots.path(SnapshotName.of(newest))):
                self._fail(member, f"relies on the snapshot at {newest.index}, which is not on its disk")

    def _check_marks(self, member: Any) -> None:
        if member.durable.unbacked is not None:
            self._fail(member, f"has the mark {member.durable.unbacked} in its log without a snapshot on its disk")

    # Content

    def dumping(self, member: Any) -> None:
        self._made.setdefault(member.applier.applied_index, fingerprint(member))

    def restored(self, member: Any, snapshot: Snapshot) -> None:
        made = self._made.get(snapshot.index)
        if made is not None and made != fingerprint(member):
            self._fail(member, f"installs a snapshot at {snapshot.index} and has another state than its creator")

    def _fail(self, member: Any, text: str) -> None:
        self._world.fail("snapshots in order", f"{member} {text}")


def fingerprint(member: Any) -> int:
    """A checksum of the whole state. It reads the store itself, so it doesn't depend on the snapshot format."""
    store, parts = member.store, []
    pending = [("", store.root)]
    while pending:
        above, directory = pending.pop()
        for name, node in directory.children.items():
            value = getattr(node, "value", None)
            parts.append((above, name, value, node.created_index, node.modified_index, node.expiration_ns))
            if value is None:
                pending.append((f"{above}/{name}", node))
    slots = [slot and (slot.index, *plain(slot)) for slot in store.history.slots()]
    whole = [
        *(store.index, store.history.last_index, store.stats.replicated(), parts, store.deadlines.live(), slots),
        *(member.membership.members, sorted(member.membership.removed), member.applier.stamp_ns),
    ]
    return zlib.crc32(pack_value(whole))
