"""The handshake of `cluster.transport`, in one step: two members compare their data directories.

A member that has lost data loses it only when all others can tell, so no peer may ever accept it.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from .member import DOWN, RUNNING, SimMember

if TYPE_CHECKING:
    from .world import World


class Handshakes:
    """`_lives` has the lives of caller and receiver at their last handshake, `_stored` the receiver's life that the
    caller surely has on its disk."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._lives: dict[tuple[SimMember, SimMember], tuple[int, int]] = {}
        self._stored: dict[tuple[SimMember, SimMember], int] = {}

    def connect(self, caller: SimMember, receiver: SimMember) -> bool:
        """Whether a message gets through. One from an earlier life of the caller may still be on its way."""
        pair = caller, receiver
        if caller.state == receiver.state == RUNNING and self._lives.get(pair) != (caller.life, receiver.life):
            self._shake(caller, receiver)
        return receiver.state == RUNNING and pair in self._lives

    def _shake(self, caller: SimMember, receiver: SimMember) -> None:
        if not self._accepts(receiver, caller) or not self._accepts(caller, receiver):
            return
        if caller.has_lost_data or receiver.has_lost_data:
            self._world.fail("lost data", f"{caller} and {receiver} are connected, but one of them has lost data")
        can_write = not caller.disk.errors and caller.disk.capacity == 1 << 40
        storing = caller.transport.data_check.remember(receiver.id, receiver.transport.data_check.introduce(caller.id))

        def store() -> None:
            with contextlib.suppress(StopIteration):
                while True:
                    storing.send(None)

        caller.guarded(store)
        if caller.state == RUNNING:
            self._lives[caller, receiver] = caller.life, receiver.life
            if can_write and receiver.has_stored_run:
                self._stored[caller, receiver] = receiver.life

    def _accepts(self, member: SimMember, peer: SimMember) -> bool:
        check, theirs, verdicts = member.transport.data_check, peer.transport.data_check.introduce(member.id), []
        member.guarded(lambda: verdicts.append(check.accepts(peer.id, theirs)))
        member.stop_if_lost()
        return verdicts == [True]

    def all_know(self, member: SimMember, after_life: int) -> bool:
        """Whether all other members have met a later life of this one."""
        others = [other for other in self._world.members.values() if other.state in (RUNNING, DOWN)]
        return all(other is member or self._stored.get((other, member), 0) > after_life for other in others)

    def forget(self, member: SimMember) -> None:
        """Nothing that was sent before reaches the member's new disk."""
        self._lives = {pair: lives for pair, lives in self._lives.items() if member not in pair}
