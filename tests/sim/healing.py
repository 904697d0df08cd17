"""Ends all faults. Then the cluster must have a leader, progress at every member and equal states within a time
limit."""

from __future__ import annotations

from typing import TYPE_CHECKING

from etcdpy.server.v2.errors import KEY_NOT_FOUND

from .clients import OK, Operation
from .invariants import Checkpoints
from .member import DOWN, RUNNING, SimMember
from .plan import SECOND
from .releases import NEW, OLD

if TYPE_CHECKING:
    from .world import World

BOUND_NS = 40 * SECOND
CALM_NS = SECOND
LOOK_EVERY = 25
CLIENT = 1_000


class Healing:
    def __init__(self, world: World) -> None:
        self._world = world
        self._asked: dict[tuple[int, str], Operation] = {}
        self._count = 0

    def run(self) -> None:
        world = self._world
        self._heal()
        self._become_whole()
        calm_until = world.now + CALM_NS
        while world.now < calm_until:
            world.do_next()
        self._become_whole()

    def _become_whole(self) -> None:
        world = self._world
        deadline = world.now + BOUND_NS
        while not self._is_whole():
            if world.now > deadline:
                world.fail("liveness", self._why())
            for _ in range(LOOK_EVERY):
                world.do_next()
            self._revive()
            self._probe()

    def _heal(self) -> None:
        """Paused members continue at the end of their pause, which is already in the heap of events."""
        world = self._world
        world.network.heal()
        for member in world.members.values():
            member.disk.capacity = 1 << 40
            member.disk.crash_in = None
            member.disk.errors.clear()
            member.disk_delay_ns = 1
            member.old_lives = 0
            if member.program == OLD:
                member.crash(power=False)
        self._revive()

    def _revive(self) -> None:
        world = self._world
        for member in list(world.members.values()):
            if member.state == DOWN:
                member.start()
        world.churn.set_up()

    # Conditions

    @property
    def _leader(self) -> SimMember | None:
        """The leader with the highest term, if all its members follow it."""
        leaders = self._world.leaders()
        leader = max(leaders, key=lambda member: member.raw.term, default=None)
        if leader is None or any(member.raw.lead != leader.id for member in self._of(leader)):
            return None
        return leader

    def _of(self, leader: SimMember) -> list[SimMember]:
        """The running members in its membership. An operator must replace the others."""
        known = [self._world.members.get(member.id) for member in leader.membership.members]
        return [member for member in known if member is not None and member.state == RUNNING]

    def _probe(self) -> None:
        """Sends a write and a linearizable read to each member, and repeats them until they succeed."""
        leader = self._leader
        for member in self._of(leader) if leader is not None else ():
            for kind in ("set", "get"):
                asked = self._asked.get((member.id, kind))
                if asked is None or (asked.member.state == RUNNING and self._is_over(asked)):
                    self._count += 1
                    operation = Operation(
                        CLIENT + self._count, member, kind, f"/r/{self._count % 2}", f"probe.{self._count}"
                    )
                    if kind == "get":
                        operation.key = "/r/0"
                    self._asked[member.id, kind] = operation
                    self._world.clients.ask(operation)

    def _is_over(self, asked: Operation) -> bool:
        """Whether the request ended without success."""
        return not self._world.clients.is_waiting(asked) and not self._is_answered(asked)

    def _is_whole(self) -> bool:
        leader = self._leader
        if leader is None or any(member.state == DOWN for member in self._world.members.values()):
            return False
        if self._world.rejoins.is_pending and leader.cluster_version == NEW:
            return False
        members = self._of(leader)
        if any(member.id not in leader.membership.removed for member in self._removed_but_running(leader)):
            return False
        if any(map(self._world.watch.get(Checkpoints).is_due, members)):
            return False
        served = all(self._is_served(member, kind) for member in members for kind in ("set", "get"))
        if len(members) == len(leader.membership.members) and any(each.cluster_version != NEW for each in members):
            return False  # a member that is lost keeps the version down, until an operator replaces it
        applied = {member.applier.applied_index for member in members} | {leader.raw.commit}
        return served and len(applied) == 1 and not self._removed_but_running(leader)

    def _is_served(self, member: SimMember, kind: str) -> bool:
        asked = self._asked.get((member.id, kind))
        return asked is not None and self._is_answered(asked)

    @staticmethod
    def _is_answered(asked: Operation) -> bool:
        return asked.outcome == OK or asked.code == KEY_NOT_FOUND

    def _removed_but_running(self, leader: SimMember) -> list[SimMember]:
        """Removed members that still run. Only a voter tells them, so an operator must stop one that knows none."""
        ids = {member.id for member in leader.membership.members}
        voters = set(leader.membership.voters)
        return [member for member in self._world.running() if member.id not in ids and voters & member.transport.peers]

    def _why(self) -> str:
        states = [
            f"{member}: {member.state} term {member.raw.term} role {member.raw.role} "
            f"lead {self._short(member.raw.lead)} commit {member.raw.commit} applied {member.applier.applied_index}"
            f"{', a checkpoint is due' if self._world.watch.get(Checkpoints).is_due(member) else ''}"
            if member.state == RUNNING
            else f"{member}: {member.state}"
            for member in self._world.members.values()
        ]
        waiting = [str(operation) for operation in self._asked.values() if not self._is_answered(operation)]
        return f"not whole in {BOUND_NS // SECOND} s: {'; '.join(states)}; waiting: {waiting}"

    def _short(self, member_id: int) -> str:
        return str(self._world.members.get(member_id, "nobody"))
