"""The rules for disk space.

The log can be deleted only after a snapshot, and a snapshot needs space. So a member that lets its log fill the disk
can never write again. As the free space shrinks, it takes these steps:

1. It deletes the files that a start doesn't need (`is_short`).
2. It makes a checkpoint whenever the log has used half of the space that the snapshot leaves (`wants_checkpoint`).
   During both steps, the log may grow only in step with the snapshot (`log_allowance`).
3. If the state is too large for that, it refuses to let it grow (`is_full`). Deleting half of it then makes room.
"""

from __future__ import annotations

from typing import NamedTuple

from cluster.storage.wal import wal


class Free(NamedTuple):
    """The free bytes in the two directories, which may share a volume."""

    log: int
    snapshots: int


class Space(NamedTuple):
    """Bytes: of the newest `snapshot`, of the `log` that it has not replaced, and of the `next` snapshot."""

    free: Free
    snapshot: int
    log: int
    next: int

    def _left_beside(self, snapshot_bytes: int) -> int:
        """By how much the log may grow."""
        return min(self.free.log, self.free.snapshots - snapshot_bytes)

    @property
    def fits(self) -> bool:
        return self.next <= self.free.snapshots

    @property
    def has_long_log(self) -> bool:
        """Whether it is worth a snapshot."""
        return self.log >= max(self.next // 8, wal.ROOM_AHEAD_BYTES // 2)

    @property
    def is_short(self) -> bool:
        return self._left_beside(2 * self.next) < 8 * wal.ROOM_AHEAD_BYTES or self.wants_checkpoint

    @property
    def wants_checkpoint(self) -> bool:
        if not self.fits:
            return False
        gain = self.snapshot + self.log - self.next
        if gain >= max(self._left_beside(self.next), self.next // 8, wal.ROOM_AHEAD_BYTES // 2):
            return True
        return self.log >= max(self.free.log, wal.ROOM_AHEAD_BYTES // 2)  # the log may have a small volume of its own

    @property
    def is_full(self) -> bool:
        return self._left_beside(self.next // 2) < wal.ROOM_AHEAD_BYTES

    @property
    def is_exhausted(self) -> bool:
        """Whether the log can't even go on until old files are deleted."""
        return self.free.log < wal.ROOM_AHEAD_BYTES

    def lacks_for(self, incoming: int) -> int:
        """The bytes that are missing for a snapshot from the leader, and for the new log file after it."""
        return max(incoming + wal.ROOM_AHEAD_BYTES - self.free.snapshots, 0)

    def lacks_to_work_with(self, incoming: int) -> int:
        """Also those for the first checkpoint afterwards, and for the log until then. Without them, the member would
        take the snapshot, and soon be full again. The present files are deleted by that time."""
        afterwards = incoming + incoming // 4 + 3 * wal.ROOM_AHEAD_BYTES - self.snapshot - self.log
        return self.lacks_for(incoming + max(afterwards, 0))

    def log_allowance(self, written: int) -> int:
        """By how much the log may have grown when so many bytes of the snapshot are written."""
        total = max((self._left_beside(self.next) - wal.ROOM_AHEAD_BYTES) // 2, wal.ROOM_AHEAD_BYTES // 2)
        return total // 4 + total * 3 // 4 * written // max(self.next, 1)

    def is_used_up_by(self, log: int) -> bool:
        """Whether a log of this size leaves no room for the snapshot that was begun with this space."""
        return self._left_beside(self.next) - (log - self.log) < wal.ROOM_AHEAD_BYTES
