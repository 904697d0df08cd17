"""The behaviour of a follower: it copies the leader's log, and starts an election when the leader is silent.

Source: Raft paper, section 5.3, figure 2 (AppendEntries), section 7; thesis, section 6.4 (reads).
"""

from __future__ import annotations

from typing import Final

from raft import candidate
from raft.errors import InvalidMessage
from raft.messages import COMMIT_ONLY, NONE, RECEIPT, Message, MessageType, ReadState, Snapshot
from raft.raft import Raft

APP_RESP: Final = MessageType.APP_RESP
HEARTBEAT_RESP: Final = MessageType.HEARTBEAT_RESP


def tick(raft: Raft) -> None:
    if raft.is_saving and raft.lead == NONE and raft.is_vote_unsaved:
        return  # the candidate can't win before this vote is sent
    raft.election_elapsed += 1
    raft.drop_contexts(raft.forwarded_reads.tick(max(raft.config.read_ticks, raft.config.election_ticks)))
    if raft.election_elapsed < raft.election_timeout:
        return
    if raft.is_promotable:
        candidate.campaign(raft)
    elif raft.lead != NONE:
        raft.forget_leader()


def handle_append(raft: Raft, message: Message) -> None:
    """Figure 2, AppendEntries. The answer has the last common index, or a hint for finding it."""
    log = raft.log
    prev_index = message.index
    raft.received_commit = max(raft.received_commit, message.commit)
    if prev_index < log.commit:
        # The logs are equal up to `commit`, and the older entries may be deleted here.
        _acknowledge(raft, message.sender, log.commit)
        return
    if not log.maybe_append(prev_index, message.log_term, message.entries):
        _reject_append(raft, message)
        return
    last_new = prev_index + len(message.entries)
    log.commit_to(min(message.commit, last_new))
    if message.entries or message.context != COMMIT_ONLY:
        _acknowledge(raft, message.sender, last_new)
    if raft.async_saves:
        _count_received(raft, message, last_new)


def _count_received(raft: Raft, message: Message, last_new: int) -> None:
    receipts = raft.receipts
    receipts.index = max(receipts.index, last_new)
    if not message.entries:
        return
    size = 0
    for entry in message.entries:
        size += len(entry.data)
    if receipts.add(size, raft.config.max_inflight_messages) and raft.may_run_ahead:
        raft.send(Message(HEARTBEAT_RESP, message.sender, raft.id, raft.term, 0, _receipt(raft), context=RECEIPT))


def _receipt(raft: Raft) -> int:
    """The `index` for a HEARTBEAT_RESP. A follower that can't run ahead reports no entries, so the leader's window
    bounds its backlog."""
    if not raft.may_run_ahead:
        return 1
    raft.receipts.reported()
    return raft.receipts.index + 1


def _acknowledge(raft: Raft, leader: int, index: int) -> None:
    raft.send_after_save(Message(APP_RESP, leader, raft.id, raft.term, 0, index, (), raft.log.commit))


def _reject_append(raft: Raft, message: Message) -> None:
    """The hint skips a whole term at once, so that few round trips are needed to find the common part of the logs."""
    hint = min(message.index, raft.log.last_index)
    hint, hint_term = raft.log.find_conflict_by_term(hint, message.log_term)
    raft.send_after_save(
        Message(
            APP_RESP,
            message.sender,
            raft.id,
            raft.term,
            log_term=hint_term,
            index=message.index,
            reject=True,
            reject_hint=hint,
        )
    )


def handle_heartbeat(raft: Raft, message: Message) -> None:
    """The commit index of a heartbeat covers only entries that this member has acknowledged."""
    if message.commit > raft.log.last_index:
        raise InvalidMessage(f"commit index {message.commit} is after the last entry {raft.log.last_index}")
    raft.log.commit_to(message.commit)
    raft.received_commit = max(raft.received_commit, message.commit)
    # The answer has the saved commit index, because a removed leader may stop once a majority has its removal on disk.
    commit = raft.saved.commit
    index = _receipt(raft) if raft.async_saves else 0
    answer = Message(HEARTBEAT_RESP, message.sender, raft.id, raft.term, 0, index, (), commit, context=message.context)
    if raft.saved.term == raft.term:
        raft.send(answer)
    else:
        raft.send_after_save(answer)


def handle_snapshot(raft: Raft, message: Message) -> None:
    assert message.snapshot is not None
    raft.received_commit = max(raft.received_commit, message.snapshot.index)
    restored = _maybe_restore(raft, message.snapshot)
    _acknowledge(raft, message.sender, raft.log.last_index if restored else raft.log.commit)


def _maybe_restore(raft: Raft, snapshot: Snapshot) -> bool:
    """Ignores a snapshot that is older than the commit index, or that matches this log (section 7)."""
    log = raft.log
    if snapshot.index <= log.commit:
        return False
    if log.matches(snapshot.index, snapshot.term):
        log.commit_to(snapshot.index)
        return False
    raft.restore(snapshot)
    return True


def handle_timeout_now(raft: Raft, message: Message) -> None:
    """The leader transfers the leadership to this member, which starts an election without a pre-vote (thesis, section
    3.10)."""
    if message.sender == raft.lead:
        candidate.campaign(raft, transfer=True)


def forward_proposal(raft: Raft, message: Message) -> None:
    raft.send(message._replace(to=raft.lead, sender=raft.id, term=0))


def forward_reads(raft: Raft) -> None:
    """Sends all waiting reads to the leader in one request. Its term confirms the leader (`leader.py`)."""
    if raft.forwarded_reads.waiting:
        context = raft.forwarded_reads.begin()
        raft.send(Message(MessageType.READ_INDEX, raft.lead, raft.id, raft.term, context=context))


def handle_read_index_resp(raft: Raft, message: Message) -> None:
    """A read index is a commit index in the leader's term. The reads need it now, but the leader may postpone its
    announcement. So it counts here, if this log has that entry. The commit of a membership change is left to the
    leader's other messages, which wait until it is on the leader's disk."""
    if message.sender != raft.lead:
        return
    log, index = raft.log, message.index
    if index > log.commit and log.matches(index, message.term) and not log.has_conf_change(log.commit, index):
        log.commit_to(index)
    for context in raft.forwarded_reads.take(message.context):
        raft.read_states.append(ReadState(message.index, context))
