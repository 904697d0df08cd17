"""The member's main loop, which owns the `RawNode`.

Messages, ticks, proposals and reads wait in lists. A `turn` passes all of them to raft, and processes one `Ready` for
all of them together. So many waiting requests share the cost of consensus, disk and network, and a single request
doesn't wait. The other methods add something to a list and request a turn.

A turn never waits. If it starts a save, the node's task awaits that save, and further turns run as callbacks of the
event loop meanwhile. When the applier pauses, the next turn passes messages and ticks to raft before it applies more.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from contextvars import copy_context
from functools import partial
from typing import Any, Final, NamedTuple

from cluster.applier import Applier
from cluster.calls import CALLS_SINCE, Calls
from cluster.clock import ClusterClock
from cluster.codec import Kind, Payload, pack_payload, pack_value, with_prefix
from cluster.command_queue import Asked, Done
from cluster.disk.disk_status import DiskLag, DiskStatus
from cluster.envelopes import Envelopes
from cluster.errors import (
    ClusterError,
    LeaderChanged,
    LearnerNotReady,
    NoSpace,
    RequestTimeout,
    RequestTimeoutLeaderFailure,
    RequestTooLarge,
    Stopped,
    without_frames,
)
from cluster.forwarded import ForwardedProposals
from cluster.members.cluster_version import ClusterVersion, Version
from cluster.members.membership import Member, Membership, MembershipError, pack_member, successor_id
from cluster.members.reconfiguration import CAUGHT_UP_ENTRIES, check_reconfiguration
from cluster.process.logs import get_logger
from cluster.process.runtime import Timer
from cluster.proposals import MAX_COMMAND_BYTES, Proposals
from cluster.reads import ReadDone, Reading, Reads
from cluster.ready import ApplierPort, StoragePort, TransportPort, process_ready
from cluster.saves import Saves
from raft.errors import InvalidMessage, ProposalDropped
from raft.messages import COMMIT_ONLY, NONE, ConfChange, ConfChangeType, Message, MessageType, Role
from raft.rawnode import RawNode

log = get_logger(__name__)

MAX_WAITING_MESSAGES: Final = 10_000
"""With this many waiting messages, further ones from peers are dropped. Raft repeats important messages."""

ANNOUNCE_SECONDS = 0.001
"""A new commit index waits this long for new entries, to be sent in the same message. A read waits this long for the
quickest majority, before the other followers are asked.

While writes follow each other, both wait twice as long. The event loop counts whole milliseconds, so the timer may
otherwise fire at once, and send messages that the next write would have saved."""

REST_POLL_SECONDS: Final = 0.005
"""While the window rests after a slow command, the task looks at it this often."""

_CALL: Final = int(MessageType.CALL)


class NodeConfig(NamedTuple):
    """Durations in seconds. `strict_reconfig` refuses membership changes that would lose the quorum."""

    member_id: int
    election_timeout: float
    request_timeout: float
    strict_reconfig: bool = False
    heartbeat_interval: float = 0.1


class NodeStatus(NamedTuple):
    """The present state of this member. `lead` is 0 if there is no leader."""

    member_id: int
    lead: int
    term: int
    role: int
    raft_index: int
    applied_index: int


class ClusterNode:
    """One running member. It calls all callbacks from the event loop. They must not raise exceptions."""

    def __init__(
        self,
        config: NodeConfig,
        *,
        raw: RawNode,
        storage: StoragePort,
        transport: TransportPort,
        applier: Applier,
        membership: Membership,
        version: ClusterVersion,
        proposals: Proposals,
        clock: ClusterClock,
        monotonic: Callable[[], float],
        call_later: Callable[[float, Callable[[], None]], Timer],
        on_applied: Callable[[], None],
        on_elected: Callable[[], None] | None = None,
        applying: ApplierPort | None = None,
        adds_data: Callable[[Any], bool] | None = None,
    ) -> None:
        """`on_applied` is called after each `Ready` that has changed the state or the leader. Then it is possible to
        begin a snapshot or to change peers. What `on_elected` proposes is replicated with the new leader's first entry.
        `applying` may wrap `applier`. `adds_data` tells the commands that are refused when space is short.

        `postponements` counts the calls of `postpone_election`. `disk` is the last status that `set_disk` got."""
        self.membership = membership
        self.calls = Calls(config.member_id, transport, monotonic, proposals.last_id)
        raw.enable_async_saves()
        self.saves = Saves(raw, storage, monotonic)
        self.envelopes = Envelopes(raw, clock)
        self.leader_changes = 0
        self.lead_elected_at = 0.0
        self.heartbeats_late = 0
        self.postponements = 0
        self.stopping = False
        self.disk = DiskStatus()
        self.lag = DiskLag()
        self._adds_data = adds_data
        self._config = config
        self._raw = raw
        self._storage = storage
        self._transport = transport
        self._applier = applier
        self._applying: ApplierPort = applier if applying is None else applying
        self._version = version
        self._proposals = proposals
        self._clock = clock
        self._monotonic = monotonic
        self._call_later = call_later
        self._on_applied = on_applied
        self._on_elected = on_elected
        self._on_each_ready: Callable[[], None] | None = None
        self._led_term = 0
        self._heard_at: dict[int, float] = {}
        self._reads = Reads()
        self._as_leader: list[tuple[int, int, float, ReadDone]] = []  # term, commit index, time, and callback
        self._forwarded = ForwardedProposals(raw, applier, proposals, clock, transport, self._is_early_promotion)
        self._resumption: Timer | None = None
        self._messages: list[Message] = []
        self._actions: list[Callable[[], object]] = []
        self._slow_index = 0  # of the last entry that may be slow
        self._ticked = False
        self._last_tick = monotonic()
        self._lead = NONE
        self._announces = False
        self._expects_entries = False  # they came in time for the last commit index
        self._announcement: Timer | None = None
        self._has_inputs = False
        self._sleep: asyncio.Future[None] | None = None
        self._task: asyncio.Task[Any] | None = None
        self._context = copy_context()
        self._is_turn_scheduled = False
        self._failure: BaseException | None = None  # of a turn outside the task

    # Requests. Each call returns immediately.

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
    def is_leader(self) -> bool:
        return self._raw.role == Role.LEADER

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

    @property
    def request_timeout(self) -> float:
        return self._config.request_timeout

    @property
    def can_call(self) -> bool:
        """Whether all members know `calls`."""
        return self._version.current >= CALLS_SINCE

    def as_leader(self, done: ReadDone) -> None:
        """`done` gets None when this member, as the leader, has applied all entries that it knew to be committed at
        this call, or a `ClusterError`. This needs no messages. It counts as a ReadIndex for a command that `done`
        passes to `propose_as_leader`, because a deposed leader can't commit that."""
        if self.stopping or not self.is_leader:
            done(Stopped() if self.stopping else LeaderChanged())
        elif self._applier.applied_term == self._raw.term and self._applier.applied_index >= self._raw.commit:
            done(None)
        else:
            self._as_leader.append((self._raw.term, self._raw.commit, self._monotonic(), done))

    def _answer_as_leader(self) -> None:
        waiting, self._as_leader = self._as_leader, []
        for item in waiting:
            term, commit, begun, done = item
            if self.stopping or term != self._raw.term or not self.is_leader:
                done(Stopped() if self.stopping else LeaderChanged())
            elif self._applier.applied_term == term and self._applier.applied_index >= commit:
                done(None)
            elif begun < self._monotonic() - self._config.request_timeout:
                done(RequestTimeout())
            else:
                self._as_leader.append(item)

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

    def set_disk(self, status: DiskStatus) -> None:
        """From now on, this status decides which commands are refused, and whether new entries wait."""
        self.disk = status

    def set_lag(self, lag: DiskLag) -> None:
        self.lag = lag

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

    def _is_early_promotion(self, change: ConfChange) -> bool:
        """Whether the learner's disk has stalled, or an operator promotes it while it is behind or silent.
        Only the leader can tell."""
        learner = self.membership.get(change.node_id)
        if change.type != ConfChangeType.ADD_VOTER or learner is None:
            return False
        if learner.id in self.lag.stalled_members:
            return True
        if not learner.stays_learner:
            return False
        is_silent = self.silent_seconds(learner.id) > self._config.election_timeout
        return is_silent or self.follower_lags().get(learner.id, 0) > CAUGHT_UP_ENTRIES

    def _propose_alone(self, proposal_id: int, payload: bytes | ConfChange, done: Done) -> None:
        if self.stopping:
            done(Stopped())
        else:
            self._proposals.ask_alone(proposal_id, payload, done, self._monotonic())
            self._wake()

    def reachable(self) -> set[int]:
        """The connected members, including this one."""
        others = (member.id for member in self.membership.members)
        return {self._config.member_id, *(id_ for id_ in others if self._transport.active_since(id_) is not None)}

    @property
    def cluster_version(self) -> str:
        """Commands of newer versions are refused."""
        return self._version.text

    def member_versions(self) -> dict[int, str | None]:
        """The version of each member's program; None for a member that is not connected."""
        versions = {member.id: self._transport.version_of(member.id) for member in self.membership.members}
        return {**versions, self._config.member_id: self._version.program}

    def follower_lags(self) -> dict[int, int]:
        """On the leader, the number of committed entries that each other member lacks. Otherwise, it is empty."""
        raw = self._raw
        followers = {id_: peer for id_, peer in raw.status().progress.items() if id_ != self._config.member_id}
        return {id_: max(raw.commit - peer.match, 0) for id_, peer in followers.items()}

    def read_index(self, done: ReadDone) -> Reading | None:
        """`done` gets None when this member has applied everything that was committed before this call, or a
        `ClusterError`. Returns an object with `cancel()`, or None if the read was refused at once."""
        if self.stopping:
            done(Stopped())
            return None
        if not self._has_inputs:
            self._wake()
        return self._reads.ask(done, self._monotonic())

    def receive(self, message: Message) -> None:
        """Handles a message from a peer."""
        if message.type >= _CALL:
            self.calls.receive(message)
        elif len(self._messages) < MAX_WAITING_MESSAGES:
            self._messages.append(message)
            self._wake()

    def tick(self) -> None:
        """Call this after each heartbeat interval. Old requests time out here."""
        self._ticked = True
        now = self._monotonic()
        begun_before = now - self._config.request_timeout
        self._reads.ask_again(sent_before=now - self._config.election_timeout)
        for reading in self._reads.take_expired(begun_before):
            reading.done(self._timeout(reading.begun))
        self._proposals.expire(begun_before, self._timeout)
        self._answer_as_leader()
        self.calls.expire(begun_before, RequestTimeout)
        self._wake()

    def _timeout(self, begun: float) -> ClusterError:
        lead_lost_at = self.lead_elected_at - 2 * self._config.election_timeout
        if lead_lost_at < begun < self.lead_elected_at:
            return RequestTimeoutLeaderFailure()
        return RequestTimeout()

    def report_unreachable(self, member_id: int) -> None:
        """Call this if messages to the member were lost."""
        self._do_soon(partial(self._raw.report_unreachable, member_id))

    def report_snapshot(self, member_id: int, ok: bool) -> None:
        """Call this with the result of sending a snapshot to the member."""
        self._do_soon(partial(self._raw.report_snapshot, member_id, ok))

    def campaign(self) -> None:
        """Starts an election, if this member is allowed to."""
        self._do_soon(self._raw.campaign)

    def abstain(self, abstains: bool) -> None:
        """See `RawNode.abstain`."""
        self._do_soon(partial(self._raw.abstain, abstains))

    def run_ahead(self, max_unsaved_bytes: int) -> None:
        """See `RawNode.run_ahead`."""
        self._do_soon(partial(self._raw.run_ahead, max_unsaved_bytes))

    def on_each_ready(self, observe: Callable[[], None] | None) -> None:
        """Calls `observe` after each `Ready`, also one that changes nothing, until this is called with None."""
        self._on_each_ready = observe

    def between_saves(self, save: Callable[[], Awaitable[None]], index: int = 0) -> None:
        """Runs `save` when no other save is in flight, and the entries up to `index` are durable."""
        self.saves.marks.append((index, save))
        self._wake()

    def postpone_election(self) -> None:
        """See `RawNode.postpone_election`."""
        self.postponements += 1
        self._do_soon(self._raw.postpone_election)

    def silent_seconds(self, member_id: int) -> float:
        """The time since the member's last message, as of the last tick."""
        return self._last_tick - self._heard_at.get(member_id, float("-inf"))

    def forget_removed_members(self) -> None:
        """Call this after a change of the membership."""
        for member_id in self.membership.removed:
            self.envelopes.forget(member_id)
            self._heard_at.pop(member_id, None)

    def transfer_leadership(self, to: int = 0) -> bool:
        """If this member leads, asks another voter to take over: `to`, or the one with the newest log among those
        that are connected and can take writes. Returns whether there is one."""
        progress = self._raw.status().progress
        voters = set(self._raw.conf_state.voters) - {self._config.member_id}
        voters &= {to} if to else self.reachable() - self.disk.full_peers
        voters = voters - self.lag.stalled_members or voters
        candidates = [(peer.match, member_id) for member_id, peer in progress.items() if member_id in voters]
        if candidates:
            self._do_soon(partial(self._raw.transfer_leader, max(candidates)[1]))
        return bool(candidates)

    def _do_soon(self, action: Callable[[], object]) -> None:
        self._actions.append(action)
        self._wake()

    def stop(self) -> None:
        """Ends `run` once the log is saved. All waiting and all later requests get `Stopped`."""
        self.stopping = True
        self._wake()

    # The task

    def start(self) -> asyncio.Task[None]:
        """Starts `run`. All turns share the task's context variables. A callback would inherit those of the caller
        that requested it, such as its `decimal` precision, and `apply` would then differ between members."""
        self._context = copy_context()
        return asyncio.create_task(self.run(), context=self._context)

    async def run(self) -> None:
        """Runs until `stop`. Raises errors of the storage, after which this member must not continue."""
        self._task = asyncio.current_task()
        try:
            while not self.stopping:
                if not self._has_inputs:
                    self._sleep = asyncio.get_running_loop().create_future()
                    await self._sleep
                await self.work()
                if self._applier.must_pause:
                    await asyncio.sleep(0)
            await self.saves.save_backlog()
        except asyncio.CancelledError:
            if self._failure is None:
                raise
        finally:
            self.stopping, self._task = True, None
            self.saves.abandon()
            self._proposals.fail_all(Stopped())
            self._answer_as_leader()
            self.calls.expire(float("inf"), Stopped)
            for reading in self._reads.take_expired(float("inf")):
                reading.done(Stopped())
        if self._failure is not None:
            raise self._failure

    def _wake(self) -> None:
        """Requests a turn."""
        self._has_inputs = True
        if self.saves.in_flight is not None:
            self._schedule_turn()
        elif self._sleep is not None and not self._sleep.done():
            self._sleep.set_result(None)

    def _schedule_turn(self) -> None:
        if not self._is_turn_scheduled:
            self._is_turn_scheduled = True
            self._call_later(0, self._turn_during_save)

    def _turn_during_save(self) -> None:
        """An exception ends the task, as if it had happened there."""
        self._is_turn_scheduled = False
        if self.saves.in_flight is None or not self._has_inputs or self._task is None:
            return
        try:
            self._context.run(self.turn)
        except BaseException as failure:
            self.stopping, self._failure = True, failure
            self._task.cancel()

    async def work(self) -> None:
        """Runs a turn, and another after each save, until no save is in flight. It awaits only the storage, so a
        simulator can run it without an event loop. It must not run twice at the same time."""
        self.turn()
        while (saving := self.saves.in_flight) is not None:
            if self._has_inputs:
                self._schedule_turn()
            await saving
            if self.saves.finish():
                self._after_change()
            self.turn()

    def turn(self) -> None:
        """Passes all waiting inputs to raft, and processes one `Ready` after the other until there is none, or the
        applier pauses."""
        if self.stopping:
            return
        self._applier.begin_turn()
        self._take_inputs()
        if self.saves.marks:
            self.saves.start_mark()
        while self._raw.has_ready(announce=self._announces) and not self.stopping:
            self._process_one_ready()
            if self._applier.must_pause:
                self._call_later(0, self._wake)
                return
            if self._has_inputs:
                self._take_inputs()
        self._announces = False
        if self._raw.has_announcement:
            if self._announcement is None:
                seconds = 2 * ANNOUNCE_SECONDS if self._expects_entries else ANNOUNCE_SECONDS
                self._announcement = self._call_later(seconds, self._announce)
        elif self._announcement is not None:
            self._cancel_announcement(self._announcement)

    def _cancel_announcement(self, timer: Timer) -> None:
        timer.cancel()
        self._announcement = None

    def _announce(self) -> None:
        """Does what raft has postponed, because there were no new entries."""
        self._announcement = None
        self._announces, self._expects_entries = True, False
        self._wake()

    def _process_one_ready(self) -> None:
        """Each step runs only if the `Ready` has its input. Most have either entries to save, or entries to apply."""
        # The others must learn of a slow command's commit before this member applies it, to do so at the same time.
        ready = self._raw.ready(announce=self._announces or self._applier.applied_index < self._slow_index)
        if ready.entries and self._announcement is not None:
            self._expects_entries = True
            self._cancel_announcement(self._announcement)
        if ready.soft_state is not None:
            self._note_leader()
        if ready.read_states:
            self._reads.confirm(ready.read_states)
        wrapped = ready
        if ready.messages or ready.persisted_messages:
            wrapped = self.envelopes.wrap(ready, self._applier.applied_term)
        saving = process_ready(wrapped, self._storage, self._transport, self._applying)
        if saving is not None:
            self.saves.start(ready, saving)
        self._raw.advance(ready, self._applier.applied_index)
        if ready.committed_entries or ready.soft_state is not None:
            self._after_change()
        elif ready.read_states:
            self._reads.answer(self._applier.applied_index)
        if self._on_each_ready is not None:
            self._on_each_ready()

    def _after_change(self) -> None:
        """Continues all that has waited for the state, or for a leader."""
        applier = self._applier
        self._clock.not_before(applier.stamp_ns)
        self._reads.answer(applier.applied_index)
        self._proposals.repeat_lost(applier.applied_term)
        if self._as_leader:
            self._answer_as_leader()
        self._on_applied()
        if self._proposals.has_due or self._reads.is_round_due:
            self._has_inputs = True

    def _note_leader(self) -> None:
        lead, self._lead = self._lead, self._raw.lead
        if self._lead not in (NONE, lead):
            self.leader_changes += 1
        self.lead_elected_at = self._monotonic()
        self._reads.ask_new_leader()
        if self._raw.role == Role.CANDIDATE:
            self._clock.begin_election()

    def _take_inputs(self) -> None:
        self._has_inputs = False
        if self._ticked:
            self._count_late_heartbeats()
        messages, self._messages = self._messages, []
        may_append, log_limit = True, self.disk.log_limit
        if log_limit is None:
            for message in messages:
                self._step(message)
        else:
            may_append = self._step_within(log_limit - self._storage.appended_bytes - self._raw.unsaved_bytes, messages)
        if self._actions:
            actions, self._actions = self._actions, []
            for action in actions:
                action()
        if self._ticked:
            self._ticked = False
            self._raw.tick()
        self._take_requests(may_append)

    def _take_requests(self, may_append: bool) -> None:
        """Writes and reads wait here while there is no leader. Writes also wait for a fast disk, to form a batch."""
        lead = self._raw.lead
        if lead == NONE:
            return
        if lead == self._config.member_id:
            self._begin_to_lead()
        if may_append and self._proposals.has_due and (self.lag.slow_seconds or not self.saves.holds_commands):
            self._propose_due(self._raw.term, lead == self._config.member_id)
        if self._reads.is_round_due:
            self._raw.read_index(self._reads.begin_round(self._monotonic()))

    def _step_within(self, room: int, messages: list[Message]) -> bool:
        """Entries beyond `room` bytes stay queued, but heartbeats and votes pass. Returns whether any is left."""
        for message in messages:
            if room <= 0 and message.type in (MessageType.APP, MessageType.PROP):
                self._messages.append(message)
            else:
                room -= sum([len(entry.data) for entry in message.entries])
                self._step(message)
        if room <= 0:
            self._resume_soon()
        return room > 0

    def _begin_to_lead(self) -> None:
        """Does nothing unless this member has just won an election."""
        if self._led_term != self._raw.term and self.is_leader:
            self._led_term = self._raw.term
            self._slow_index = self._raw.last_index - 1
            self._clock.become_leader(self._led_term)
            if self._on_elected is not None:
                self._on_elected()

    def _count_late_heartbeats(self) -> None:
        """Call this before each tick, and before the messages, which may be from a new leader. A heartbeat is late
        after two intervals, as in etcd. The reason is a busy processor."""
        now = self._monotonic()
        if self.is_leader and now - self._last_tick > 2 * self._config.heartbeat_interval:
            self.heartbeats_late += len(self.membership.members) - 1
        self._last_tick = now

    def _propose_due(self, term: int, is_leader: bool) -> None:
        for proposal in self._proposals.take_due():
            if proposal.only_term and (proposal.only_term != term or not is_leader):
                self._proposals.refuse(proposal, LeaderChanged())
                continue
            try:
                self._propose_entry(proposal.payload, term, is_leader)
            except ProposalDropped:
                self._proposals.postpone(proposal)
            else:
                self._proposals.wait(proposal, term)
        window = self._proposals.window
        if window is not None and window.has_slow_command:
            self._slow_index = self._raw.last_index
        if window is not None and window.is_resting:
            self._resume_soon()

    def _resume_soon(self) -> None:
        if self._resumption is None:
            self._resumption = self._call_later(REST_POLL_SECONDS, self._resume)

    def _resume(self) -> None:
        self._resumption = None
        self._wake()

    def _propose_entry(self, payload: bytes | ConfChange, term: int, is_leader: bool) -> None:
        """Raises ProposalDropped."""
        if isinstance(payload, ConfChange):
            if not is_leader and self._applier.applied_term < term:
                raise ProposalDropped("a new leader drops changes until it has applied an entry of its term")
            self._raw.propose_conf_change(payload)
        else:
            self._raw.propose(with_prefix(self._clock.stamp_ns() if is_leader else term, payload))

    # Messages from peers

    def _step(self, message: Message) -> None:
        sender = message.sender
        if message.type == MessageType.PROP:
            if message.reject:
                self._forwarded.handle_refusal(message)
            elif self.is_leader:
                self._begin_to_lead()
                if self._forwarded.propose(message):
                    self._slow_index = self._raw.last_index
            return
        try:
            self.envelopes.deliver(message)
        except InvalidMessage as refusal:
            log.warning(
                "invalid message from a peer dropped", extra={"fields": {"from": f"{sender:x}", "why": str(refusal)}}
            )
            return
        self._heard_at[sender] = self._last_tick
        if message.context == COMMIT_ONLY and not self._proposals:
            self._announces = True  # the leader has waited for entries already, so one Ready applies and saves
