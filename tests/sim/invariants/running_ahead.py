"""The restrictions on applying entries that the member's own disk lacks (docs/decisions/0003; TiKV RFC 112).

The disk must end with an entry of the current term, and the backlog must be within its limit. A membership change needs
its commit index on disk. A snapshot is marked only when the log on disk has reached it. No message states a commit
index beyond the sender's disk, because peers would take the missing entries for lost data."""

from raft.messages import RECEIPT, EntryType


class RunningAhead:
    def __init__(self, watch):
        self._world = watch.world

    def applying(self, member, entries):
        durable, raw = member.durable, member.raw
        for entry in entries:
            if entry.type == EntryType.CONF_CHANGE and durable.hard_state.commit < entry.index:
                self._fail(member, f"applies the membership change {entry.index} before its commit is on disk")
            if durable.holds(entry.index, entry.term):
                continue
            last_term = durable.terms.get(durable.last, durable.base_term)
            if last_term != raw.term:
                self._fail(member, f"applies {entry.index} in term {raw.term}, but its disk ends in term {last_term}")
            self._check_backlog(member, f"applies {entry.index}")

    def _check_backlog(self, member, action):
        backlog = sum(200 + len(entry.data) for entry in member.raw._raft.log.unstable.entries)
        if backlog >= self._world.plan.max_unsaved_bytes:
            self._fail(member, f"{action} with a backlog of {backlog} bytes")

    def stepping(self, member, raft, message):
        self._queued = len(raft.messages)

    def stepped(self, member, raft, message):
        if any(queued.context == RECEIPT for queued in raft.messages[self._queued :]):
            self._check_backlog(member, "asks for more entries")

    def sending(self, member, message):
        if message.commit > member.durable.last:
            self._fail(member, f"states the commit index {message.commit}, but its disk ends at {member.durable.last}")

    def after_step(self, member, raft):
        if member.durable.early_mark is not None:
            self._fail(member, f"marks a snapshot at {member.durable.early_mark.index} before its log has reached it")

    def _fail(self, member, text):
        if not member.rotten:
            self._world.fail("running ahead", f"{member} {text}")
