"""What the other parts of a member may ask of its main loop: status, requests, membership changes and elections."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Hashable
from functools import partial
from typing import Any, Final, NamedTuple

from cluster.calls import CALLS_SINCE
from cluster.codec import Kind, Payload, pack_payload, pack_value
from cluster.command_queue import Asked, Done
from cluster.disk.disk_status import DiskLag, DiskStatus
from cluster.errors import (
    ClusterError,
    LeaderChanged,
    LearnerNotReady,
    NoSpace,
    RequestTooLarge,
    Stopped,
    without_frames,
)
from cluster.leadership_plan import Voter, successor
from cluster.main_loop import MainLoop
from cluster.main_loop import NodeConfig as NodeConfig
from cluster.members.cluster_version import Version
from cluster.members.membership import Member, MembershipError, pack_member, successor_id
from cluster.members.reconfiguration import check_reconfiguration
from cluster.proposals import MAX_COMMAND_BYTES
from cluster.reads import ReadDone, Reading
from raft.messages import ConfChange, ConfChangeType

SILENT_TICKS: Final = 3


class NodeStatus(NamedTuple):
    """The present state of this member. `lead` is 0 if there is no leader. `raft_index` is the commit index."""

    member_id: int
    lead: int
    term: int
    role: int
    raft_index: int
    applied_index: int


class ClusterNode(MainLoop):
    """One running member. No method here waits or changes raft: a request only adds an input for the next turn."""

    # Status

    @property
    def status(self) -> NodeStatus:
        raw = self._raw
        return NodeStatus(self._config.member_id, raw.lead, raw.term, raw.role, raw.commit, self._applier.applied_index)

    @property
    def lead(self) -> int:
        return self._raw.lead

    @property
    def term(self) -> int:
        return self._raw.term

    @property
    def raft_index(self) -> int:
        """The highest index known to be committed."""
        return self._raw.commit

    @property
    def last_index(self) -> int:
        """Of this member's log, with the entries that wait for the disk."""
        return self._raw.last_index

    @property
    def proposals_pending(self) -> int:
        """The number of writes that wait for their result."""
        return len(self._proposals)

    @property
    def proposals_failed(self) -> int:
        return self._proposals.failed

    @property
    def client_proposals_failed(self) -> int:
        """The part of `proposals_failed` that was proposed with a `client`. A server may prefer its own count of
        these, because a write that succeeds here may be too late for its client."""
        return self._proposals.failed_of_clients

    @property
    def slow_read_indexes(self) -> int:
        return self._reads.slow_rounds

    @property
    def failed_read_indexes(self) -> int:
        return self._reads.failed_rounds

    def now_ns(self) -> int:
        """The cluster time. On a follower, it may be a little late."""
        return self._clock.now_ns()

    @property
    def request_timeout(self) -> float:
        return self._config.request_timeout

    @property
    def can_call(self) -> bool:
        """Whether all members know `calls`."""
        return self._version.current >= CALLS_SINCE

    @property
    def cluster_version(self) -> str:
        """Commands of newer versions are refused."""
        return self._version.text

    def reachable(self) -> set[int]:
        """The connected members, including this one."""
        others = (member.id for member in self.membership.members)
        return {self._config.member_id, *(id_ for id_ in others if self._transport.active_since(id_) is not None)}

    def member_versions(self) -> dict[int, str | None]:
        """The version of each member's program; None for a member that is not connected."""
        versions = {member.id: self._transport.version_of(member.id) for member in self.membership.members}
        return {**versions, self._config.member_id: self._version.program}

    def follower_lags(self) -> dict[int, int]:
        """On the leader, the number of committed entries that each other member lacks. Otherwise, it is empty."""
        raw = self._raw
        followers = {id_: peer for id_, peer in raw.status().progress.items() if id_ != self._config.member_id}
        return {id_: max(raw.commit - peer.match, 0) for id_, peer in followers.items()}

    # Requests

    def propose(self, command: Any, done: Done, client: Hashable = None) -> Asked | None:
        """Replicates one command. `done` gets the result of the state machine, or a `ClusterError` if the command was
        refused or its result is unknown. `client` identifies a connection: clients take turns, and each one's order is
        kept. Returns an object with `cancel()`, or None if the command was refused at once."""
        refusal = self._refusal(command)
        if refusal is not None:
            done(without_frames(refusal))
            return None
        if not self._has_inputs:
            self._wake()
        return self._proposals.ask(command, done, self._monotonic(), client)

    def propose_as_leader(self, command: Any, done: Done) -> None:
        """Like `propose`, for a small, urgent command of the leader itself. It passes all waiting commands. It becomes
        an entry of the present term or none: it is not repeated under another leader, but ends with `LeaderChanged`."""
        refusal = self._refusal(command) if self.is_leader else LeaderChanged()
        if refusal is not None:
            done(without_frames(refusal))
        else:
            self._proposals.ask_in_term(command, done, self._monotonic(), self._raw.term)
            self._wake()

    def _refusal(self, command: Any) -> ClusterError | None:
        if self.stopping:
            return Stopped()
        if self.disk.reason is not None and self._needs_more_space(command):
            return NoSpace()
        return self._version.refusal(command)

    def _needs_more_space(self, command: Any) -> bool:
        return self.disk.refuses_all or (self._adds_data is not None and self._adds_data(command))

    def read_index(self, done: ReadDone) -> Reading | None:
        """`done` gets None when this member has applied everything that was committed before this call, or a
        `ClusterError`. Returns an object with `cancel()`, or None if the read was refused at once."""
        if self.stopping:
            done(Stopped())
            return None
        if not self._has_inputs:
            self._wake()
        return self._reads.ask(done, self._monotonic())

    def as_leader(self, done: ReadDone) -> None:
        """`done` gets None when this member, as the leader, has applied all entries that it knew to be committed at
        this call, or a `ClusterError`. This needs no messages. It counts as a ReadIndex for a command that `done`
        passes to `propose_as_leader`, because a deposed leader can't commit that."""
        self._try_as_leader(self._raw.term, self._raw.commit, self._monotonic(), done)

    # Entries about the cluster itself

    def publish(self, member: Member, done: Done) -> None:
        """Tells the cluster this member's name and client URLs."""
        proposal_id = self._proposals.next_id()
        payload = pack_payload(Payload(Kind.ATTRIBUTES, proposal_id, [member.id, member.name, member.client_urls]))
        self._propose_alone(proposal_id, payload, done)

    def raise_version(self, version: Version, done: Done) -> None:
        """Gives the cluster a new version."""
        proposal_id = self._proposals.next_id()
        text = self._version.entry_for(version, proposal_id)  # these ids begin at 64 random bits in each process
        self._propose_alone(proposal_id, pack_payload(Payload(Kind.VERSION, proposal_id, text)), done)

    def offer_first_state(self, part: str, done: Done) -> None:
        """`done` gets True if the part counts (`first_state`), None if not, or a `ClusterError`."""
        proposal_id = self._proposals.next_id()
        self._propose_alone(proposal_id, pack_payload(Payload(Kind.VERSION, proposal_id, part)), done)

    def change_membership(
        self, change_type: ConfChangeType, member: Member, done: Done, max_learners: int | None = None
    ) -> None:
        """Proposes one change. `done` gets None when the change is applied, or a `MembershipError` or
        `ClusterError`. `max_learners` becomes part of the entry, which releases before 0.5 can't read."""
        proposal_id = self._proposals.next_id()
        limit = [] if max_learners is None else [max_learners]
        change = ConfChange(change_type, member.id, pack_value([proposal_id, pack_member(member), *limit]))
        try:
            if len(change.context) > MAX_COMMAND_BYTES:
                raise RequestTooLarge
            self.membership.check(change, member)
            if self.is_leader and self._is_early_promotion(change):
                raise LearnerNotReady
            if self._config.strict_reconfig:
                check_reconfiguration(change, self.membership.voters, self.reachable())
        except (MembershipError, ClusterError) as refusal:
            done(without_frames(refusal))
            return
        self._propose_alone(proposal_id, change, done)

    def replace_member(self, member_id: int, done: Done) -> None:
        """Proposes the entry that `member_changes/replacements.py` describes. `done` is as for `change_membership`."""
        proposal_id = self._proposals.next_id()
        context = pack_value([proposal_id, pack_member(Member(successor_id(member_id), "", ()))])
        self._propose_alone(proposal_id, ConfChange(ConfChangeType.REMOVE, member_id, context), done)

    def _propose_alone(self, proposal_id: int, payload: bytes | ConfChange, done: Done) -> None:
        if self.stopping:
            done(Stopped())
        else:
            self._proposals.ask_alone(proposal_id, payload, done, self._monotonic())
            self._wake()

    def forget_removed_members(self) -> None:
        """Call this after a change of the membership."""
        for member_id in self.membership.removed:
            self.envelopes.forget(member_id)
            self._heard_at.pop(member_id, None)

    # Elections

    def campaign(self) -> None:
        """Starts an election, if this member is allowed to."""
        self._do_soon(self._raw.campaign)

    def abstain(self, abstains: bool) -> None:
        """See `RawNode.abstain`."""
        self._do_soon(partial(self._raw.abstain, abstains))

    def postpone_election(self) -> None:
        """See `RawNode.postpone_election`."""
        self.postponements += 1
        self._do_soon(self._raw.postpone_election)

    @property
    def others_may_be_applying(self) -> bool:
        """Whether they may be silent for several ticks because of a slow command that this member has finished."""
        return self._applier.excused_seconds > SILENT_TICKS * self._config.heartbeat_interval

    def transfer_leadership(self, to: int = 0) -> bool:
        """If this member leads, asks the voter `to`, or the fittest one, to take over. Returns whether there is one."""
        chosen = successor(self.other_voters(), to)
        if chosen is not None:
            self._do_soon(partial(self._raw.transfer_leader, chosen))
        return chosen is not None

    def other_voters(self) -> list[Voter]:
        """Empty unless this member leads."""
        reachable = self.reachable()
        return [
            Voter(
                id_,
                peer.match,
                is_connected=id_ in reachable,
                is_silent=id_ not in reachable or self.silent_seconds(id_) > self._config.election_timeout,
                is_calling=id_ not in reachable and self._transport.version_of(id_) is not None,
                is_full=id_ in self.disk.full_peers,
                is_stalled=id_ in self.lag.stalled_members,
                needs_snapshot=peer.pending_snapshot > 0,
            )
            for id_, peer in self._raw.status().progress.items()
            if not peer.is_learner
        ]

    # Reports of the disk and the transport

    def set_disk(self, status: DiskStatus) -> None:
        """From now on, this status decides which commands are refused, and whether new entries wait."""
        self.disk = status

    def set_lag(self, lag: DiskLag) -> None:
        self.lag = lag

    def run_ahead(self, max_unsaved_bytes: int) -> None:
        """See `RawNode.run_ahead`."""
        self._do_soon(partial(self._raw.run_ahead, max_unsaved_bytes))

    def between_saves(self, save: Callable[[], Awaitable[None]], index: int = 0) -> None:
        """Runs `save` when no other save is in flight, and the entries up to `index` are durable."""
        self.saves.marks.append((index, save))
        self._wake()

    def on_each_ready(self, observe: Callable[[], None] | None) -> None:
        """Calls `observe` after each `Ready`, also one that changes nothing, until this is called with None."""
        self._on_each_ready = observe

    def report_unreachable(self, member_id: int) -> None:
        """Call this if messages to the member were lost."""
        self._do_soon(partial(self._raw.report_unreachable, member_id))

    def report_snapshot(self, member_id: int, ok: bool) -> None:
        """Call this with the result of sending a snapshot to the member."""
        self._do_soon(partial(self._raw.report_snapshot, member_id, ok))
