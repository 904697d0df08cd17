"""Elections: starting them, requesting and counting votes, and answering the requests of others.

Source: Raft paper, sections 5.2 and 5.4.1; thesis, sections 4.2.3 (disruptive members), 9.6 (pre-vote).
"""

from __future__ import annotations

from typing import Final

from raft.messages import NONE, Message, MessageType, Role
from raft.quorum import VoteResult
from raft.raft import Raft

TRANSFER: Final = b"CampaignTransfer"
"""The context of vote requests after a leadership transfer. Members answer them even if they hear from a leader."""

MAX_EXTRA_TIMEOUTS: Final = 3
"""A candidate with a slow disk waits for votes up to this many election timeouts longer."""


def tick(raft: Raft) -> None:
    """The timeout runs backwards while the candidate's own vote is being saved, because the voters will probably need
    as long for theirs."""
    if raft.is_saving and raft.is_vote_unsaved:
        raft.election_elapsed = max(raft.election_elapsed - 1, -MAX_EXTRA_TIMEOUTS * raft.config.election_ticks)
        return
    raft.election_elapsed += 1
    if raft.election_elapsed >= raft.election_timeout:
        campaign(raft)


def campaign(raft: Raft, *, transfer: bool = False) -> None:
    """Starts an election if this member is a voter and not the leader.

    A member with a committed membership change that it has not applied must wait, because it may count the wrong
    majority.
    """
    log = raft.log
    if raft.role == Role.LEADER or not raft.is_promotable or log.has_conf_change(log.applied, log.commit):
        raft.election_elapsed = 0
        return
    if raft.config.pre_vote and not transfer:
        _start_pre_vote(raft)
    else:
        _start_vote(raft, TRANSFER if transfer else b"")


def _start_pre_vote(raft: Raft) -> None:
    raft.become_pre_candidate()
    _request_votes(raft, MessageType.PRE_VOTE, raft.term + 1, b"")
    # A pre-vote is not saved, so this member's own pre-vote counts immediately.
    _count_vote(raft, raft.id, granted=True)


def _start_vote(raft: Raft, context: bytes) -> None:
    raft.become_candidate()
    _request_votes(raft, MessageType.VOTE, raft.term, context)


def count_own_vote(raft: Raft) -> None:
    """Counts this member's own vote, if it is on disk and still of the current term."""
    saved = raft.saved
    if raft.role == Role.CANDIDATE and saved.term == raft.term and saved.vote == raft.id:
        _count_vote(raft, raft.id, granted=True)


def _request_votes(raft: Raft, request: MessageType, term: int, context: bytes) -> None:
    log = raft.log
    for voter in raft.tracker.conf_state.voters:
        if voter != raft.id:
            raft.send_after_save(
                Message(request, voter, raft.id, term, log_term=log.last_term, index=log.last_index, context=context)
            )


def _count_vote(raft: Raft, voter: int, *, granted: bool) -> None:
    result = raft.tracker.record_vote(voter, granted)
    if result == VoteResult.LOST:
        raft.become_follower(raft.term, NONE)
    elif result == VoteResult.WON and raft.role == Role.PRE_CANDIDATE:
        _start_vote(raft, b"")
    elif result == VoteResult.WON:
        raft.become_leader()


def handle_pre_vote_resp(raft: Raft, message: Message) -> None:
    """A granted pre-vote has the term of the planned election, a rejected one the voter's own term."""
    if message.reject or message.term == raft.term + 1:
        _count_vote(raft, message.sender, granted=not message.reject)


def handle_vote_resp(raft: Raft, message: Message) -> None:
    _count_vote(raft, message.sender, granted=not message.reject)


# Answers to vote requests, in any role.


def has_lease(raft: Raft) -> bool:
    """Whether this member has heard from a leader recently, so that no election is needed (thesis, section 4.2.3)."""
    return raft.config.check_quorum and raft.lead != NONE and raft.election_elapsed < raft.config.election_ticks


def handle_vote_request(raft: Raft, message: Message) -> None:
    """A member votes for the first candidate in a term (section 5.2) whose log is not older than its own (section
    5.4.1).

    A learner answers, too: it may already be a voter, and not know it yet (etcd-io/raft abb533c).
    """
    free = raft.vote == message.sender or (raft.vote == NONE and raft.lead == NONE)
    is_pre_vote = message.type == MessageType.PRE_VOTE
    may_vote = free or (is_pre_vote and message.term > raft.term)
    if not may_vote or not raft.log.is_up_to_date(message.index, message.log_term):
        answer_vote(raft, message, raft.term, reject=True)
        return
    if not is_pre_vote:
        raft.election_elapsed = 0
        raft.vote = message.sender
    answer_vote(raft, message, message.term, reject=False)


def answer_vote(raft: Raft, message: Message, term: int, *, reject: bool) -> None:
    """A rejection contains this member's commit index. The candidate may have missed the commit of a removal, and still
    count the removed member as a voter. In a cluster of two, it could then never win."""
    is_pre_vote = message.type == MessageType.PRE_VOTE
    answer = MessageType.PRE_VOTE_RESP if is_pre_vote else MessageType.VOTE_RESP
    commit = raft.log.commit if reject else 0
    commit_term = raft.log.term(commit) or 0
    raft.send_after_save(
        Message(answer, message.sender, raft.id, term, log_term=commit_term, commit=commit, reject=reject)
    )


def learn_commit(raft: Raft, message: Message) -> None:
    """Uses the commit index of a rejected vote, if this member's log has the same entry there."""
    if message.commit and raft.log.matches(message.commit, message.log_term):
        raft.log.commit_to(message.commit)
