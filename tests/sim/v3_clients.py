"""Clients of the v3 API. They send random commands to random members, and don't wait for answers."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any

from etcdpy.server.v3.commands import Compact, DeleteRange, LeaseExpire, LeaseGrant, LeaseRenew, LeaseRevoke, Put, Txn

from .releases import NEW

if TYPE_CHECKING:
    from .member import SimMember
    from .world import World

KEYS = (b"a", b"b", b"c", b"d")
LEASES = 3
"""Clients use the newest ones. The others expire."""
COMMANDS_AT_ONCE = 5
"""Compared with one client of v2."""

CONNECTIONS = 3

TTL_SECONDS = 1
LAST_MOMENT_NS = 60_000_000
"""Some clients renew this shortly before the deadline, and then their member's call often gets lost."""
KEPT = 8
"""Revisions that a compaction leaves."""


class V3Clients:
    def __init__(self, world: World) -> None:
        self._world = world
        self._random = Random(f"{world.seed}/v3")
        self._count = 0
        self._newest_lease = LEASES

    def begin(self) -> None:
        think = self._world.plan.think_ns // COMMANDS_AT_ONCE
        self._world.after(1 + int(self._random.expovariate(1.0) * think), "client", None, self._ask)

    def _ask(self) -> None:
        world = self._world
        if world.healing_since is not None:
            return
        able = [member for member in world.running() if member.program == NEW and member.paused_until <= world.now]
        if able:
            member = self._random.choice(able)
            self._count += 1
            if self._random.random() < 0.2:
                store, limit = member.v3.store, self._random.randrange(5)
                if store.may_trim(store.keys.compacted):
                    store.trim(limit)
            command = self._draw(member, b"%d" % self._count)
            answered = partial(world.watch.v3_answered, command, world.now)
            if isinstance(command, LeaseRenew):
                self._renew(member, command.ids[0], answered)
            else:
                member.node.propose(command, answered, self._random.randrange(CONNECTIONS))
            member.wake()
        self.begin()

    def _renew(self, member: SimMember, lease: int, answered: Callable[[Any], None]) -> None:
        watch, renewal = self._world.watch, object()

        def done(result: Any) -> None:
            watch.renewal_ended(renewal)
            answered(result if isinstance(result, Exception) else [result.ttl])

        watch.renewal_arrived(renewal, member, lease)
        member.renewals.renew(lease, None, self._random.randrange(CONNECTIONS), done)

    def _draw(self, member: SimMember, value: bytes) -> Any:
        random, store = self._random, member.v3.store
        key, other = random.sample(KEYS, 2)
        choice, lease = random.randrange(22), self._newest_lease - random.randrange(LEASES)
        last_moment_ns = member.node.now_ns() + LAST_MOMENT_NS
        ending = [one.id for one in store.keys.leases if 0 < last_moment_ns - one.deadline_ns < LAST_MOMENT_NS]
        if ending and random.random() < 0.3:
            if not member.is_leader:
                self._world.network.loses_calls_until[member.id] = self._world.now + random.randrange(LAST_MOMENT_NS)
            return LeaseRenew([ending[0]])
        if choice < 9:
            return Put(key, value, random.choice((0, lease)))
        if choice < 12:
            return DeleteRange(key, random.choice((b"", b"d")))
        if choice < 15:
            return Txn([], [Put(key, value), DeleteRange(other)], [])
        if choice < 16:
            return Compact(max(1, store.revision - KEPT))
        if choice < 17:
            self._newest_lease += 1
            return LeaseGrant(self._newest_lease, TTL_SECONDS)
        if choice < 20:
            return LeaseRenew([lease])
        if choice < 21 and random.random() < 0.3:
            return LeaseRevoke(lease)
        return LeaseExpire([lease])  # as from a leader that has not seen the last renewal
