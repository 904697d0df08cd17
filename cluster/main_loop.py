"""The member's main loop, which owns the `RawNode`.

Messages, ticks, proposals and reads wait in lists. A `turn` passes all of them to raft, and processes one `Ready` for
all of them together. So many waiting requests share the cost of consensus, disk and network, and a single request
doesn't wait. `node.py` has the methods that fill the lists.

A turn never waits. If it starts a save, the node's task awaits that save, and further turns run as callbacks of the
event loop meanwhile. When the applier pauses, the next turn passes messages and ticks to raft before it applies more.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextvars import copy_context
from typing import Any, Final, NamedTuple

from cluster.applier import Applier
from cluster.calls import Calls
from cluster.clock import ClusterClock
from cluster.codec import with_prefix
from cluster.disk.disk_status import DiskLag, DiskStatus
from cluster.envelopes import Envelopes
from cluster.errors import ClusterError, LeaderChanged, RequestTimeout, RequestTimeoutLeaderFailure, Stopped
from cluster.forwarded import ForwardedProposals
from cluster.members.cluster_version import ClusterVersion
from cluster.members.membership import Membership
from cluster.members.reconfiguration import CAUGHT_UP_ENTRIES
from cluster.process.logs import get_logger
from cluster.process.runtime import Timer
from cluster.proposals import Proposals
from cluster.reads import ReadDone, Reads
from cluster.ready import StoragePort, TransportPort, process_ready
from cluster.saves import Saves
from raft.errors import InvalidMessage, ProposalDropped
from raft.messages import COMMIT_ONLY, NONE, ConfChange, ConfChangeType, Message, MessageType, Role
from raft.rawnode import RawNode

log = get_logger("cluster.node")  # released versions log under this name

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


class MainLoop:
    """It calls all callbacks from the event loop. They must not raise exceptions."""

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
        adds_data: Callable[[Any], bool] | None = None,
    ) -> None:
        """`on_applied` is called after each `Ready` that has changed the state or the leader. Then it is possible to
        begin a snapshot or to change peers. What `on_elected` proposes is replicated with the new leader's first entry.
        `adds_data` tells the commands that are refused when space is short.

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

    @property
    def is_leader(self) -> bool:
        return self._raw.role == Role.LEADER

    # Inputs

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

    def _answer_as_leader(self) -> None:
        waiting, self._as_leader = self._as_leader, []
        for read in waiting:
            self._try_as_leader(*read)

    def _try_as_leader(self, term: int, commit: int, begun: float, done: ReadDone) -> None:
        if self.stopping or term != self._raw.term or not self.is_leader:
            done(Stopped() if self.stopping else LeaderChanged())
        elif self._applier.applied_term == term and self._applier.applied_index >= commit:
            done(None)
        elif begun < self._monotonic() - self._config.request_timeout:
            done(RequestTimeout())
        else:
            self._as_leader.append((term, commit, begun, done))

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

    # A turn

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
        saving = process_ready(wrapped, self._storage, self._transport, self._applier)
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

    # Passing the inputs to raft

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

    def silent_seconds(self, member_id: int) -> float:
        """The time since the member's last message, as of the last tick."""
        return self._last_tick - self._heard_at.get(member_id, float("-inf"))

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
        peer = self._raw.status().progress.get(learner.id)
        is_behind = peer is not None and self._raw.commit - peer.match > CAUGHT_UP_ENTRIES
        return is_behind or self.silent_seconds(learner.id) > self._config.election_timeout
