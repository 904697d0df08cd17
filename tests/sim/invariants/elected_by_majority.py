"""Elections (Raft paper, sections 5.2 and 5.4.1; thesis, sections 4.1 and 9.6): a leader has votes of its term from a
majority of the voters. Their logs on disk are not more up to date than its own. Only a voter becomes a candidate, and
not before it has applied all membership changes that it knows to be committed."""

from __future__ import annotations

from typing import Any

from raft.messages import Message, MessageType, Role

from ..quorum import is_majority

FOLLOWER, LEADER = Role.FOLLOWER, Role.LEADER
VOTE, VOTE_RESP, PRE_VOTE = MessageType.VOTE, MessageType.VOTE_RESP, MessageType.PRE_VOTE


class ElectedByMajority:
    """`_claims` has the (last term, last index) in a candidate's requests of a term, `_voters` the ids of its
    voters."""

    def __init__(self, watch: Any) -> None:
        self._watch = watch
        self._world = watch.world
        self._claims: dict[tuple[int, int], tuple[int, int]] = {}
        self._voters: dict[tuple[int, int], set[int]] = {}
        self._led: set[int] = set()

    def moved(self, member: Any, raft: Any, role: int) -> None:
        if raft.role == role:
            return
        if raft.role == LEADER and raft.term not in self._led:
            self._led.add(raft.term)
            self._check_elected(member, raft)
        elif role == FOLLOWER and raft.role != LEADER:
            self._check_may_stand(member, raft)

    def _check_elected(self, member: Any, raft: Any) -> None:
        voters = raft.tracker.conf_state.voters
        votes = set(self._voters.get((member.id, raft.term), ()))
        self._watch.read_disk(member)
        own = member.durable.hard_state
        if (own.term, own.vote) == (raft.term, member.id):
            votes.add(member.id)
        if not is_majority(votes, voters):
            self._fail(member, f"leads in term {raft.term} with {len(votes)} votes on disks, of {len(voters)} voters")
        if member.id not in voters:
            self._fail(member, f"leads in term {raft.term}, but is not a voter")

    def _check_may_stand(self, member: Any, raft: Any) -> None:
        log = raft.log
        if member.id not in raft.tracker.conf_state.voters:
            self._fail(member, f"is a candidate after term {raft.term}, but not a voter")
        if log.unstable.snapshot is not None:
            self._fail(member, "is a candidate while it installs a snapshot")
        if member.changes_in_log(member.applier.applied_index + 1, log.commit):
            self._fail(member, "is a candidate with a committed membership change to apply")

    def sending(self, member: Any, message: Message) -> None:
        if message.type == VOTE:
            self._claims[member.id, message.term] = (message.log_term, message.index)
            self._check_claim(member, message)
        elif message.type == PRE_VOTE:
            self._check_claim(member, message)
        elif message.type == VOTE_RESP and not message.reject:
            self._check_vote(member, message)

    def _check_claim(self, member: Any, message: Message) -> None:
        """Skips candidates that have followed a leader since, because their logs may have changed."""
        raft = member.raw._raft
        if raft.role == FOLLOWER:
            return
        held = member.durable.last_before(message.term)
        if held[0] and held != (message.log_term, message.index):
            self._fail(member, f"asks for votes with {message.log_term}/{message.index}, its disk has {held}")

    def _check_vote(self, member: Any, message: Message) -> None:
        """Compares only entries of earlier terms. The others came from the new leader after the vote. So may a
        snapshot that shared the vote's save, and then no entry is left to compare."""
        claim = self._claims.get((message.to, message.term))
        held = member.durable.last_before(message.term)
        if claim is None:
            self._fail(member, f"votes in term {message.term} for a member that has not asked")
        elif held[0] < message.term and held > claim:
            self._fail(member, f"votes in term {message.term} for a log that ends at {claim}, and its own at {held}")
        self._voters.setdefault((message.to, message.term), set()).add(member.id)

    def _fail(self, member: Any, text: str) -> None:
        self._world.fail("elected by majority", f"{member} {text}")
