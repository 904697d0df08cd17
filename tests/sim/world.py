"""The simulated world of one seed: the true time, the queue of events, and the members.

One heap of events decides the order of everything. Each event is a step. Nothing here waits, reads a real clock, or
uses random numbers that don't depend on the seed. The network, each disk, each client, each member's raft and each
fault have their own random number generators.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable
from random import Random
from typing import Any

from cluster.members.membership import Member, Membership, compute_member_id
from cluster.start.bootstrap import InitialCluster
from raft.messages import Message

from .churn import Churn
from .clients import Clients
from .clock import MemberClock
from .faults import Faults
from .healing import Healing
from .member import DOWN, LOST, REMOVED, RUNNING, SimMember
from .network import Network
from .plan import MILLISECOND, SECOND, Plan
from .rejoins import Rejoins
from .v3_clients import V3Clients
from .watch import Violation, Watch

TOKEN = "simulation"

_Event = tuple[int, int, str, SimMember | None, Callable[..., None], tuple[Any, ...]]


class World:
    """`skipped` has the numbers of faults to leave out. This is used to shorten a failing schedule."""

    def __init__(
        self, seed: int, steps: int, skipped: frozenset[int] = frozenset(), *, keep_trace: bool = True
    ) -> None:
        self.seed = seed
        self.plan = Plan(seed, steps)
        self.now = 0
        self.step = 0
        self.lines: list[str] = []
        self.healing_since: int | None = None
        self.members: dict[int, SimMember] = {}
        self._keep_trace = keep_trace
        self._events: list[_Event] = []
        self._sequence = 0
        self._random = Random(f"{seed}/world")
        self._faults = [fault for fault in self.plan.faults if fault.number not in skipped]
        self._slow_disks: dict[SimMember, int] = {}
        self.watch = Watch(self)
        self.network = Network(self)
        self.faults = Faults(self)
        self.churn = Churn(self)
        self.rejoins = Rejoins(self)
        self.clients = Clients(self)
        self._make_members()

    # Members

    def _make_members(self) -> None:
        names = [f"m{number}" for number in range(1, self.plan.members + 1)]
        initial_urls = {name: (f"http://{name}:2380",) for name in names}
        for name in names:
            member = self._new_member(Member(compute_member_id(initial_urls[name], TOKEN), name, initial_urls[name]))
            random = Random(f"{self.seed}/releases/{name}")
            if self.plan.is_upgrade:
                member.old_lives = random.choice((0, 1, 1, 2))
            member.create_first(InitialCluster(name, initial_urls, TOKEN))
            if random.random() < 0.15:
                self.start_later(member)
            else:
                member.start()

    def _new_member(self, configured: Member) -> SimMember:
        plan = self.plan
        short = f"m{len(self.members) + 1}"
        clock = MemberClock(
            self._random.randint(-plan.rate_ppm, plan.rate_ppm),
            self._random.randrange(1000 * SECOND),
            self._random.randint(-plan.wall_skew_ns, plan.wall_skew_ns),
        )
        member = self.members[configured.id] = SimMember(self, configured, short, clock)
        return member

    def start_joining(self, configured: Member, cluster: Membership) -> None:
        """Sets up and starts a machine for an added member."""
        name = f"m{len(self.members) + 1}"
        joining = self._new_member(configured._replace(name=name))
        initial = InitialCluster(name, {name: configured.peer_urls}, TOKEN)
        joining.create_joining(initial, Membership(cluster.cluster_id, cluster.members))  # without removed ids
        self.trace(f"{joining} joins")
        joining.start()

    def started(self, member: SimMember) -> None:
        self.trace(f"{member} starts, life {member.life}")
        self._begin_ticking(member)
        self.watch.time_known_changed()
        member.wake()

    def _begin_ticking(self, member: SimMember) -> None:
        self.after(self._random.randrange(self.plan.tick_ns), "tick", member, self._tick, member, member.life)

    def _tick(self, member: SimMember, life: int) -> None:
        if member.life != life or member.state != RUNNING:
            return
        self.after(member.clock.true_duration_ns(self.plan.tick_ns), "tick", member, self._tick, member, life)
        self.trace(f"tick {member}")
        member.tick()

    def died(self, member: SimMember) -> None:
        self.clients.connection_lost(member)
        self.watch.died(member)

    def crashed(self, member: SimMember, *, power: bool) -> None:
        """The member has crashed in the middle of its work. It is started again later."""
        member.crash(power=power)
        self.start_later(member)

    def start_later(self, member: SimMember, within_ns: int = 3 * SECOND) -> None:
        delay = self._random.randrange(10 * MILLISECOND, within_ns)
        self.after(delay, "start", None, self._start, member)

    def _start(self, member: SimMember) -> None:
        if member.state == DOWN:
            member.start()
            if member.state == DOWN:
                self.start_later(member)

    def running(self) -> list[SimMember]:
        return [member for member in self.members.values() if member.state == RUNNING]

    def leaders(self) -> list[SimMember]:
        return [member for member in self.members.values() if member.is_leader]

    def most_advanced(self) -> SimMember | None:
        """The running member with the highest applied index. It knows the newest membership."""
        return max(self.running(), key=lambda member: (member.applier.applied_index, member.id), default=None)

    # Events

    def after(
        self, delay_ns: int, kind: str, member: SimMember | None, action: Callable[..., None], *args: Any
    ) -> None:
        """Calls `action` after the delay. With a `member`, the call also waits until that member is not paused."""
        self._sequence += 1
        heapq.heappush(self._events, (self.now + delay_ns, self._sequence, kind, member, action, args))

    def hold(self, member: SimMember, action: Callable[..., None], *args: Any) -> bool:
        """If `member` is paused, calls `action` at the end of the pause and returns True."""
        if member.paused_until <= self.now:
            return False
        self.after(member.paused_until - self.now, "held", member, action, *args)
        return True

    def disk_delay(self, member: SimMember) -> int:
        low, high = self.plan.disk_ns
        return (low + int(self._random.random() * (high - low))) * member.disk_delay_ns

    def fails_snapshot(self, member: SimMember) -> bool:
        return self.faults.fails_snapshot(member)

    def sequence(self) -> int:
        """A new number for the present moment. No two moments have the same."""
        self._sequence += 1
        return self._sequence

    # Running

    def run(self) -> None:
        """Runs the whole simulation. Raises Violation, and any unexpected exception of the product."""
        try:
            self._run()
        finally:
            self.close()

    def _run(self) -> None:
        for number in range(self.plan.clients):
            self.clients.begin(number)
        self.churn.begin()
        self.rejoins.begin()
        if self.plan.has_v3:
            V3Clients(self).begin()
        self._safety_phase()
        self.healing_since = self.now
        self.trace("everything heals")
        Healing(self).run()
        self.watch.at_end()

    def _safety_phase(self) -> None:
        due = iter([*self._faults, None])
        fault = next(due)
        while self.step < self.plan.steps and self._events:
            while fault is not None and fault.step <= self.step:
                self.trace(f"fault {fault.number} {fault.kind}")
                self.faults.strike(fault)
                fault = next(due)
            self.do_next()

    def do_next(self) -> None:
        """Runs the next event."""
        time, _, _, member, action, args = heapq.heappop(self._events)
        self.now = max(self.now, time)
        self.step += 1
        if member is not None and member.paused_until > self.now:
            self.after(member.paused_until - self.now, "held", member, action, *args)
            return
        action(*args)
        if self.watch.violation is not None:
            raise self.watch.violation

    def close(self) -> None:
        """Closes unfinished coroutines and all members."""
        for *_, arguments in self._events:
            for argument in arguments:
                if hasattr(argument, "close") and hasattr(argument, "send"):
                    argument.close()
        for member in self.members.values():
            member.close()

    # Trace

    def trace(self, line: str) -> None:
        if self._keep_trace:
            self.lines.append(f"{self.step} {self.now} {line}")

    def trace_message(self, message: Message) -> None:
        if self._keep_trace:
            sender = self.members.get(message.sender)
            self.lines.append(
                f"{self.step} {self.now} {sender}>{self.members[message.to]} {message.type} t{message.term} "
                f"{message.log_term}/{message.index} +{len(message.entries)} c{message.commit} {message.reject:d}"
            )

    def fail(self, invariant: str, text: str) -> None:
        raise self.watch.violated(invariant, text)


__all__ = ["DOWN", "LOST", "REMOVED", "RUNNING", "Violation", "World"]
