"""ReadIndex (thesis, section 6.4): a read gets its index only after a majority of the voters has confirmed the leader.
They must do that after the start of the read."""

from __future__ import annotations

from collections import defaultdict
from typing import Any

from raft.messages import Message, MessageType

from ..quorum import is_majority
from .one_change import OneChange

ANSWERS = frozenset({MessageType.HEARTBEAT_RESP, MessageType.APP_RESP, MessageType.READ_INDEX})
CONFIGURATIONS = 3
"""The number of last configurations that may confirm, because a membership change may come after the confirmation."""


class ReadsConfirmed:
    """`_followed` has the moment of each member's last confirmation, by leader and term. Moments are sequence
    numbers."""

    def __init__(self, watch: Any) -> None:
        self._watch = watch
        self._world = watch.world
        self._moment = 0
        self._asked: dict[tuple[Any, int, bytes], int] = {}
        self._followed: dict[tuple[int, int], dict[int, int]] = defaultdict(dict)

    def read_asked(self, member: Any, context: bytes) -> None:
        self._moment += 1
        self._asked[member, member.life, context] = self._moment

    def sending(self, member: Any, message: Message) -> None:
        if message.type in ANSWERS:
            self._moment += 1
            self._followed[message.to, message.term][member.id] = self._moment

    def read_confirmed(self, member: Any, state: Any) -> None:
        asked = self._asked.pop((member, member.life, state.context), None)
        if asked is None:
            self._world.fail("reads confirmed", f"{member} gets an index for an unknown read, or twice")
            return
        for configuration in self._configurations():
            if any(is_majority(self._since(asked, lead, term), configuration) for lead, term in self._followed):
                return
            if tuple(configuration) == (member.id,):
                return
        text = f"{member} gets index {state.index} for a read, without a majority since its start"
        self._world.fail("reads confirmed", text)

    def _since(self, asked: int, lead: int, term: int) -> set[int]:
        return {lead, *(member for member, moment in self._followed[lead, term].items() if moment > asked)}

    def _configurations(self) -> list[Any]:
        known = self._watch.get(OneChange).configurations
        latest = [known[index].voters for index in sorted(known)[-CONFIGURATIONS:]]
        return latest + [member.raw.conf_state.voters for member in self._world.running()]
