"""The behaviour of a leader: it accepts proposals, replicates the log, counts answers, and steps down if necessary.

Messages to followers are created when the caller takes a Ready. So one message contains all new entries and the newest
commit index. Without `announce`, two kinds of messages are postponed, because they are seldom needed: a new commit
index alone, unless the follower waits for its own proposal; and the heartbeats for a read beyond the quickest majority.

Source: Raft paper, sections 5.3, 5.4, 8; thesis, sections 3.10 (transfer), 4.2 (membership), 6.4 (reads).
"""

from __future__ import annotations

from collections.abc import Container
from typing import Final

from raft import confchange
from raft.errors import Compacted, ConfChangeRefused, InvalidMessage, ProposalDropped
from raft.messages import COMMIT_ONLY, NONE, RECEIPT, Entry, EntryType, Message, MessageType, Role
from raft.progress import Progress, ProgressState
from raft.quorum import majority
from raft.raft import Raft
from raft.read_only import ReadRequest, unpack_number

APP: Final = MessageType.APP
HEARTBEAT: Final = MessageType.HEARTBEAT
LEADER: Final = Role.LEADER
CONF_CHANGE: Final = EntryType.CONF_CHANGE
PROBE: Final = ProgressState.PROBE
REPLICATE: Final = ProgressState.REPLICATE

# Time.


def tick(raft: Raft) -> None:
    raft.heartbeat_elapsed += 1
    raft.election_elapsed += 1
    for progress in raft.tracker.peers:
        progress.inflights.tick()
        progress.is_checked = False
    if raft.lead_transferee != NONE:
        raft.transfer_elapsed += 1
        if raft.transfer_elapsed >= raft.config.election_ticks:
            raft.lead_transferee = NONE
    if raft.election_elapsed >= raft.config.election_ticks:
        raft.election_elapsed = 0
        if raft.config.check_quorum and not raft.tracker.quorum_active():
            raft.become_follower(raft.term, NONE)
            return
    if raft.heartbeat_elapsed >= raft.config.heartbeat_ticks:
        raft.heartbeat_elapsed = 0
        raft.heartbeat_due = True


# Proposals.


def handle_proposal(raft: Raft, message: Message) -> None:
    """Raises ProposalDropped."""
    propose(raft, message.entries)
    progress = raft.progress_of(message.sender)
    if progress is not None:
        progress.proposed = raft.log.last_index


def propose(raft: Raft, entries: tuple[Entry, ...]) -> None:
    """Adds all entries to the log, or none. Raises ProposalDropped."""
    _check_can_accept(raft, entries)
    for entry in entries:
        if entry.type == CONF_CHANGE:
            _check_conf_change(raft, entries)
    for entry in entries:
        raft.append(entry.type, entry.data)
        if entry.type == CONF_CHANGE:
            raft.pending_conf_index = raft.log.last_index


def _check_can_accept(raft: Raft, entries: tuple[Entry, ...]) -> None:
    if not raft.tracker.is_voter(raft.id):
        raise ProposalDropped("this leader is being removed")
    if raft.lead_transferee != NONE:
        raise ProposalDropped("leadership is being transferred")
    room = raft.config.max_uncommitted_bytes - raft.uncommitted_bytes
    if raft.uncommitted_bytes and sum([len(entry.data) for entry in entries]) > room:
        raise ProposalDropped(f"{raft.uncommitted_bytes} bytes are waiting to be committed")


def _check_conf_change(raft: Raft, entries: tuple[Entry, ...]) -> None:
    """Allows one change at a time, and only after this leader has applied an entry of its own term. Before that, a
    change of an earlier leader may still be pending (Ongaro, raft-dev, July 2015)."""
    if len(entries) > 1:
        raise ConfChangeRefused("a membership change must be proposed alone")
    if raft.log.applied < raft.pending_conf_index:
        raise ConfChangeRefused(f"an earlier membership change or term may be pending at {raft.pending_conf_index}")
    confchange.check(raft.tracker.conf_state, confchange.decode(entries[0].data))


# Answers.


def handle_append_resp(raft: Raft, message: Message) -> None:
    progress = raft.progress_of(message.sender)
    if progress is None:
        return
    if message.index > raft.log.last_index:
        raise InvalidMessage(f"index {message.index} acknowledged beyond the last entry {raft.log.last_index}")
    _record_activity(raft, progress, message)
    if raft.role != LEADER:
        return
    if message.reject:
        _handle_rejection(raft, progress, message)
    else:
        _handle_acknowledgement(raft, progress, message.index)


def _record_activity(raft: Raft, progress: Progress, message: Message) -> None:
    progress.recent_active = True
    if message.commit > progress.commit:
        progress.commit = message.commit
        _maybe_leave(raft)


def _handle_rejection(raft: Raft, progress: Progress, message: Message) -> None:
    """The hint is the follower's last index whose term is not higher than the one in our message. This leader's log may
    show that the common part ends even earlier."""
    hint = message.reject_hint
    if message.log_term:
        hint, _ = raft.log.find_conflict_by_term(hint, message.log_term)
    if progress.maybe_decrease(message.index, hint):
        if progress.state == REPLICATE:
            progress.become_probe()
        progress.due = True
        raft.appends_due = True


def _handle_acknowledgement(raft: Raft, progress: Progress, index: int) -> None:
    is_new = progress.maybe_update(index)
    if progress.state == REPLICATE:
        progress.inflights.free_to(index)
    elif progress.state == PROBE:
        if index == progress.match:
            progress.become_replicate()
    elif progress.match + 1 >= raft.log.first_index:
        progress.become_replicate()
    if is_new:
        raft.maybe_commit()
    if progress.wants_append(raft.log.last_index, raft.log.commit, announce=True):
        raft.appends_due = True
    _maybe_transfer(raft, progress)


def handle_heartbeat_resp(raft: Raft, message: Message) -> None:
    """The member is reachable, so it can be probed again. If the flow control window is full, the probe has no entries:
    its answer shows whether the messages in flight were lost. The answer to a heartbeat also confirms reads.

    Reads cause many answers while entries are on their way. So they cause at most one such probe in a tick."""
    progress = raft.progress_of(message.sender)
    if progress is None:
        return
    _record_activity(raft, progress, message)
    if raft.role != LEADER:
        return
    if message.index > progress.match + 1:
        progress.inflights.free_to(message.index - 1)  # received, but not durable, so `match` stays
        raft.appends_due = True
    if message.context == RECEIPT:
        return
    progress.probe_sent = False
    may_lack_entries = progress.match < raft.log.last_index and not (message.context and progress.is_checked)
    if may_lack_entries or progress.state == PROBE:
        progress.due = progress.is_checked = True
        raft.appends_due = True
    if message.context:
        raft.read_rounds.confirm(message.sender, unpack_number(message.context))
        _answer_confirmed_reads(raft)


def report_unreachable(raft: Raft, member: int) -> None:
    """While messages get lost, the leader sends only one at a time."""
    progress = raft.progress_of(member)
    if progress is not None and progress.state == REPLICATE:
        progress.become_probe()
        progress.probe_sent = True  # the next heartbeat answer ends the pause


def report_snapshot(raft: Raft, member: int, *, ok: bool) -> None:
    progress = raft.progress_of(member)
    if progress is None or progress.state != ProgressState.SNAPSHOT:
        return
    if ok:
        progress.become_probe()
    else:
        progress.snapshot_failed()
    progress.probe_sent = True  # the next acknowledgement or heartbeat answer ends the pause


# Reads.


def handle_read_index(raft: Raft, message: Message) -> None:
    request = ReadRequest(message.sender, message.context)
    if _is_confirmed_by_sender(raft, message):
        raft.answer_read(request, raft.log.commit)
    else:
        ask_read(raft, request)


def _is_confirmed_by_sender(raft: Raft, message: Message) -> bool:
    """Whether the leader and the asking follower are a quorum, so that no heartbeats are needed. The request proves
    that the follower was still in this term after its reads began. DESIGN.md has the full argument."""
    voters = raft.tracker.conf_state.voters
    return (
        message.term == raft.term
        and majority(len(voters)) <= 2
        and message.sender in voters
        and raft.id in voters
        and raft.log.applied >= raft.pending_conf_index  # includes the first entry of this term
    )


def ask_read(raft: Raft, request: ReadRequest) -> None:
    """Reads wait until this leader has committed an entry of its own term (section 8)."""
    if len(raft.read_rounds) >= raft.config.max_waiting_reads:
        raft.answer_read(request, 0)
    else:
        raft.read_rounds.waiting.append(request)


def _answer_confirmed_reads(raft: Raft) -> None:
    for round_ in raft.read_rounds.take_confirmed(raft.tracker.conf_state.voters, raft.id):
        for request in round_.requests:
            raft.answer_read(request, round_.read_index)


# Leadership transfer (thesis, section 3.10).


def handle_transfer(raft: Raft, message: Message) -> None:
    """A follower asks to become the leader."""
    transfer(raft, message.sender)


def transfer(raft: Raft, to: int) -> None:
    """Drops new proposals until `to` has caught up and become the leader, or an election timeout has passed."""
    progress = raft.progress_of(to)
    if progress is None or not raft.tracker.is_voter(to) or raft.lead_transferee == to:
        return
    raft.lead_transferee = to
    raft.transfer_elapsed = 0
    if progress.match < raft.log.last_index:
        progress.due = raft.appends_due = True
    _maybe_transfer(raft, progress)


def _maybe_transfer(raft: Raft, progress: Progress) -> None:
    if progress.id == raft.lead_transferee and progress.match == raft.log.last_index:
        raft.send(Message(MessageType.TIMEOUT_NOW, progress.id, raft.id, raft.term))


# Members.


def conf_changed(raft: Raft) -> None:
    """Called after a membership change. Entries and reads may now have a majority."""
    if not raft.tracker.is_voter(raft.lead_transferee):
        raft.lead_transferee = NONE
    raft.appends_due = True
    raft.maybe_commit()
    _answer_confirmed_reads(raft)
    raft.leaving_at = 0 if raft.tracker.is_voter(raft.id) else raft.log.applying
    _maybe_leave(raft)


def _maybe_leave(raft: Raft) -> None:
    """A leader that was removed continues until a majority knows that its removal is committed (thesis, section 4.2.2).
    If it left earlier, the others could wait for its vote forever. Then it lets an up-to-date member take over."""
    if not raft.leaving_at or raft.tracker.known_committed_index() < raft.leaving_at:
        return
    for progress in raft.tracker.peers:
        if progress.match == raft.log.last_index and raft.tracker.is_voter(progress.id):
            raft.send(Message(MessageType.TIMEOUT_NOW, progress.id, raft.id, raft.term))
            break
    raft.become_follower(raft.term, NONE)


# Outgoing messages, created for each Ready.


def has_messages_due(raft: Raft, announce: bool) -> bool:
    if raft.is_saving and _is_conf_commit_unsaved(raft):
        return False
    if raft.heartbeat_due or (raft.read_rounds.waiting and raft.committed_in_term):
        return True
    if announce and raft.read_rounds.unasked:
        return True
    if raft.appends_due:
        for progress in raft.tracker.peers:
            if progress.wants_append(raft.log.last_index, raft.log.commit, announce):
                return True
    return False


def compose_messages(raft: Raft, announce: bool) -> None:
    if raft.is_saving and _is_conf_commit_unsaved(raft):
        return  # they would pile up in `_send_commit`; if the disk hangs, the followers elect another leader
    if raft.appends_due and raft.tracker.peers:
        _send_appends(raft, announce)
    rounds = raft.read_rounds
    if rounds.waiting and raft.committed_in_term:
        rounds.begin(raft.log.commit, raft.tracker.other_voters)
        if not rounds.unasked:  # the leader is the only voter
            _answer_confirmed_reads(raft)
    if raft.heartbeat_due:
        raft.heartbeat_due = False
        rounds.ask_all()
        _send_heartbeats(raft, raft.tracker.progress)
    elif rounds.unasked:
        # New entries go to all followers, so heartbeats cost little then. And each follower will wait for its disk.
        _send_heartbeats(raft, rounds.ask_all() if announce or raft.log.unstable.has_more else rounds.ask_quickest())


def _is_conf_commit_unsaved(raft: Raft) -> bool:
    saved = raft.saved.commit
    return saved < raft.pending_conf_index and raft.log.has_conf_change(saved, raft.log.commit)


def _send_commit(raft: Raft, message: Message) -> None:
    """Sends a message with the commit index. If this commits a membership change, it must be on disk first."""
    if _is_conf_commit_unsaved(raft):
        raft.send_after_save(message)
    else:
        raft.send(message)


def _send_heartbeats(raft: Raft, members: Container[int]) -> None:
    """Section 5.2. The commit index in a heartbeat covers only entries that the follower has acknowledged."""
    context = raft.read_rounds.context
    commit = raft.log.commit
    for progress in raft.tracker.peers:
        if progress.id in members:
            known = min(progress.match, commit)
            message = Message(HEARTBEAT, progress.id, raft.id, raft.term, commit=known, context=context)
            _send_commit(raft, message)


_Shared = dict[tuple[int, int], tuple[tuple[Entry, ...], int]]
"""Maps a first index and a limit to the entries and their size, so that followers at the same index share one tuple."""


def _send_appends(raft: Raft, announce: bool) -> None:
    """Sends each follower at most one message. The next Ready sends the rest."""
    raft.appends_due = False
    log = raft.log
    shared: _Shared = {}
    for progress in raft.tracker.peers:
        if progress.wants_append(log.last_index, log.commit, announce):
            _send_append(raft, progress, shared)
        if progress.wants_append(log.last_index, log.commit, announce=True):
            raft.appends_due = True


def _send_append(raft: Raft, progress: Progress, shared: _Shared) -> None:
    log = raft.log
    prev_index = progress.next - 1
    prev_term = log.term(prev_index)
    if prev_term is None or (progress.next < log.first_index):
        _send_snapshot(raft, progress)
        return
    try:
        entries, size = _next_entries(raft, progress, shared)
    except Compacted:  # the storage has just found that it can't read them
        _send_snapshot(raft, progress)
        return
    context = b"" if entries or _needs_answer(raft, progress) else COMMIT_ONLY
    message = Message(APP, progress.id, raft.id, raft.term, prev_term, prev_index, entries, log.commit, context=context)
    _send_commit(raft, message)
    progress.sent_append(prev_index + len(entries), size, log.commit)


def _needs_answer(raft: Raft, progress: Progress) -> bool:
    """Whether a message without entries asks something: which entries the follower has, or whether it knows that a
    membership change is committed."""
    is_up_to_date = progress.state == REPLICATE and progress.match == raft.log.last_index
    return not is_up_to_date or progress.commit < raft.pending_conf_index


def _next_entries(raft: Raft, progress: Progress, shared: _Shared) -> tuple[tuple[Entry, ...], int]:
    log = raft.log
    if progress.next > log.last_index or progress.is_paused:
        return (), 0
    inflights = progress.inflights
    limit = min(raft.config.max_entries_bytes_per_message, inflights.window // 2, inflights.window - inflights.bytes)
    key = progress.next, limit
    if key not in shared:
        entries = log.entries(progress.next, log.last_index + 1, limit)
        shared[key] = entries, sum([len(entry.data) for entry in entries])
    return shared[key]


def _send_snapshot(raft: Raft, progress: Progress) -> None:
    """Section 7. The log no longer has the entries that the follower needs. If there is no snapshot to send, the leader
    tries again after the next heartbeat answer."""
    snapshot = raft.log.storage.snapshot()
    if snapshot is None or not progress.recent_active:
        if progress.state == REPLICATE:
            progress.become_probe()
        progress.probe_sent = True
        return
    progress.become_snapshot(snapshot.index)
    raft.send(Message(MessageType.SNAP, progress.id, raft.id, raft.term, snapshot=snapshot))
