"""Adds what raft doesn't know to its outgoing messages, and reads it from incoming ones.

**Cluster time.** Heartbeats carry it, so that followers know it. Votes carry it too, because a new leader may not have
received a heartbeat since startup.

**Durable commit index.** Peers take the `commit` of any message as proof that the sender's log on disk reaches that
index, and stop the sender if it returns with less (`elections/data_loss.py`). A leader that runs ahead of its disk
can't promise that. So on the wire, `commit` never exceeds the leader's durable index, and the real commit index travels
in `reject_hint`, which appends and heartbeats don't otherwise use. Releases before 0.8 ignore that field. They draw no
wrong conclusion, whenever they connect, and only learn of the commit later.
"""

from __future__ import annotations

from typing import Any, Final

from cluster.clock import ClusterClock, pack_reading, unpack_reading
from raft.messages import Message, MessageType, Ready, Role
from raft.rawnode import RawNode

TELL_TIME: Final = frozenset({MessageType.HEARTBEAT, MessageType.VOTE_RESP})
"""Messages that contain the cluster time."""

TELL_NEW_TIME: Final = frozenset({MessageType.APP, *TELL_TIME})
"""The same for a new leader. A follower must not get its entries and keep the time of the previous leader."""

_TELL_COMMIT: Final = frozenset({MessageType.APP, MessageType.HEARTBEAT})
_HEARTBEAT_RESP: Final = int(MessageType.HEARTBEAT_RESP)
_VOTE_RESP: Final = int(MessageType.VOTE_RESP)

_from_row: Final[Any] = tuple.__new__
"""Each linearizable read sends heartbeats, and `_replace` is interpreted."""


class Envelopes:
    """`peer_commits` is an index that each peer's log on disk has reached. `older_peers` are the followers that run a
    release before 0.8, whose heartbeat responses contain no receipt."""

    def __init__(self, raw: RawNode, clock: ClusterClock) -> None:
        self.peer_commits: dict[int, int] = {}
        self.older_peers: set[int] = set()
        self._raw = raw
        self._clock = clock

    def wrap(self, ready: Ready, applied_term: int) -> Ready:
        """Return `ready` with its messages in wire form."""
        types = TELL_NEW_TIME if applied_term < self._raw.term else TELL_TIME
        durable = self._raw.durable_index
        for message in ready.messages + ready.persisted_messages:
            if message.type in types or (message.commit > durable and message.type in _TELL_COMMIT):
                soft, hard, entries, snapshot, committed, messages, persisted, reads, must_sync = ready
                messages = tuple([self._wrapped(each, types, durable) for each in messages])
                persisted = tuple([self._wrapped(each, types, durable) for each in persisted])
                return Ready(soft, hard, entries, snapshot, committed, messages, persisted, reads, must_sync)
        return ready

    def _wrapped(self, message: Message, types: frozenset[MessageType], durable: int) -> Message:
        if message.commit > durable and message.type in _TELL_COMMIT:
            message = message._replace(commit=durable, reject_hint=message.commit)
        if message.type not in types:
            return message
        if self._raw.role == Role.LEADER:
            stamped: Message = _from_row(Message, (*message[:-1], self._clock.stamp_ns()))
            return stamped
        reading = self._clock.reading
        context = pack_reading(reading) if message.type == _VOTE_RESP else message.context
        return message._replace(stamp_ns=reading.now_ns if reading.is_known else 0, context=context)

    def deliver(self, message: Message) -> None:
        """Pass a message in wire form to raft. Raises InvalidMessage."""
        raw, sender, kind = self._raw, message.sender, message.type
        if kind == _VOTE_RESP and raw.role == Role.CANDIDATE and message.term == raw.term:
            self._clock.set_by_voter(message.stamp_ns, unpack_reading(message.context))
        if message.reject_hint and kind in _TELL_COMMIT:
            raw.step(message._replace(commit=message.reject_hint, reject_hint=0))
        else:
            raw.step(message)
        if message.commit > self.peer_commits.get(sender, 0):
            self.peer_commits[sender] = message.commit
        if message.stamp_ns and sender == raw.lead and message.term == raw.term:
            self._clock.set_by_leader(message.stamp_ns, message.term)
        if kind == _HEARTBEAT_RESP:
            if not message.index:
                self.older_peers.add(sender)
            elif self.older_peers:
                self.older_peers.discard(sender)

    def forget(self, member_id: int) -> None:
        self.peer_commits.pop(member_id, None)
        self.older_peers.discard(member_id)
