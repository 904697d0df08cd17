"""Stands in for the disk threads. As in the real flusher, a write and its fsync are separate steps."""

from cluster.storage.syncer import InlineSyncer


class SimSyncer(InlineSyncer):
    def __init__(self, member):
        self._member = member

    def append(self, file, write):
        """Half of the writes reach the page cache at once, so a crash can fall between the write and its fsync."""
        member = self._member
        write.seconds = member.world.plan.disk_ns[1] * member.disk_delay_ns / 1e9
        if member.is_frozen or member.random.random() < 0.5:
            return self.run(file.sync)
        error = None
        try:
            member.disk.pwrite(file.handle, write.data, write.offset)
        except OSError as failure:
            error, write.has_failed = failure, True
        return self.run(lambda: file.synced(self._sync(file, write) or error))

    def _sync(self, file, write):
        try:
            if write.must_sync:
                self._member.disk.fdatasync(file.handle)
        except OSError as failure:
            write.has_failed = False
            return failure
        return None
