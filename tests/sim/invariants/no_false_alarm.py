"""Members that have applied the same log report the same hash for an index, whatever they have compacted, replayed or
installed. This is stricter than the alarm, which needs two mismatches. A member of the old release is never asked."""

from __future__ import annotations

from typing import Any

from cluster.codec import unpack_value
from etcdpy.server.member.corruption_check import COMPARE, VERDICT
from etcdpy.server.member.hasher import HASH, Report, Stage
from raft.messages import Message, MessageType
from tests.sim.releases import OLD


class NoFalseAlarm:
    """A test that damages a member's data sets `is_damaged`."""

    def __init__(self, watch: Any) -> None:
        self._world = watch.world
        self._asked: dict[tuple[int, int], int] = {}  # the index for a caller and the number of its call
        self._hashes: dict[int, Any] = {}
        self.is_damaged = False

    def sending(self, member: Any, message: Message) -> None:
        if message.type == MessageType.CALL:
            topic, request = unpack_value(message.context)
            if topic in (HASH, COMPARE, VERDICT) and self._world.members[message.to].program == OLD:
                self._world.fail("no false alarm", f"{member} sends '{topic}' to a member of the old release")
            if topic == HASH:
                self._asked[member.id, message.index] = request[2]
        elif message.type == MessageType.CALL_RESP and (message.to, message.index) in self._asked:
            index, report = self._asked[message.to, message.index], Report(*unpack_value(message.context))
            found = report.outline, report.parts
            if report.stage == Stage.DONE and not self.is_damaged and self._hashes.setdefault(index, found) != found:
                self._world.fail("no false alarm", f"{member} has {found} at {index}, another {self._hashes[index]}")

    def at_end(self) -> None:
        for member in self._world.running():
            if member.v3.alarms:
                self._world.fail("no false alarm", f"{member} has the alarms {member.v3.alarms}")
