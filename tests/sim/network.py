"""The network between members. It loses, delays, duplicates and reorders messages, and links fail in one or both
directions.

Snapshots are sent as in production: the bytes of the file arrive on the other disk and are checked there. Only then,
the member gets the message. The sender gets a report of the result, which may be wrong."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING

from cluster.members.membership import Membership
from cluster.storage.failures import DiskFull, StorageFailed
from raft.messages import Message, MessageType

from .handshakes import Handshakes
from .member import RUNNING, SimMember

if TYPE_CHECKING:
    from .world import World

SNAP = MessageType.SNAP
PROP = MessageType.PROP
"""Forwarded proposals are the only messages that raft must not get twice. The real transport never repeats messages."""

MILLISECOND = 1_000_000
MOST_LATE_NS = 5_000 * MILLISECOND
"""A straggler is a copy of a message that arrives very late. For a proposal, it is the message itself."""
LATER: dict[int, int] = {PROP: 12, MessageType.HEARTBEAT_RESP: 3, MessageType.VOTE_RESP: 10, MessageType.APP_RESP: 2}
"""Some types of messages are more often late, because they can do more harm. Rejections are, too."""


class Network:
    """`cut` has the interrupted links (from, to), each with the number of its present faults. `loses_calls_until`
    has a time for each member whose renewals are held up."""

    def __init__(self, world: World) -> None:
        plan = world.plan
        self._world = world
        self._random = Random(f"{world.seed}/network")
        self._sending: set[tuple[int, int, int]] = set()
        self.handshakes = Handshakes(world)
        self.cut: dict[tuple[int, int], int] = {}
        self.loses_calls_until: dict[int, int] = {}
        self.loss = plan.loss
        self.duplication = plan.duplication
        self.stragglers = plan.stragglers
        self.delay_ns = plan.delay_ns

    def heal(self) -> None:
        self.cut.clear()
        self.loss = 0.0
        self.duplication = 0.0
        self.delay_ns = (100_000, MILLISECOND)
        self.stragglers = 0.0

    def cut_link(self, sender: int, to: int) -> None:
        self.cut[sender, to] = self.cut.get((sender, to), 0) + 1

    def restore_link(self, sender: int, to: int) -> None:
        held = self.cut.get((sender, to), 0)
        if held > 1:
            self.cut[sender, to] = held - 1
        else:
            self.cut.pop((sender, to), None)

    # Messages

    def send(self, sender: SimMember, message: Message) -> None:
        if message.type == SNAP:
            self._send_snapshot(sender, message)
            return
        if message.type == MessageType.CALL and self._world.now < self.loses_calls_until.get(sender.id, 0):
            return
        random = self._random.random
        if self.loss and random() < self.loss:
            self._lost(sender, message)
            return
        late = self._lateness(message)
        if late and message.type != PROP:
            self._world.after(late, "message", None, self._arrive, sender, message, sender.life)
            late = 0
        self._world.after(self._delay() + late, "message", None, self._arrive, sender, message, sender.life)
        if self.duplication and message.type != PROP and random() < self.duplication:
            self._world.after(self._delay() * 3, "message", None, self._arrive, sender, message, sender.life)

    def _lateness(self, message: Message) -> int:
        random, chance = self._random.random, self.stragglers * (LATER.get(message.type, 1) + 20 * message.reject)
        return int(random() * MOST_LATE_NS) if chance and random() < chance else 0

    def _delay(self) -> int:
        low, high = self.delay_ns
        random = self._random
        delay = low + int(random.random() * (high - low))
        return delay * 20 if random.random() < 0.005 else delay

    def _lost(self, sender: SimMember, message: Message) -> None:
        if self._random.random() < 0.2:
            self._world.after(self._delay(), "unreachable", sender, self._unreachable, sender, message.to, sender.life)

    def _unreachable(self, sender: SimMember, to: int, life: int) -> None:
        if sender.life == life and sender.state == RUNNING:
            sender.node.report_unreachable(to)
            sender.wake()

    def _arrive(self, sender: SimMember, message: Message, life: int) -> None:
        to = self.reached(message.sender or sender.id, message.to)
        if to is None:
            self._lost(sender, message)
        elif self._world.hold(to, self._arrive, sender, message, life):
            return
        elif self._accepts(to, sender):
            self._world.trace_message(message)
            to.receive(message)

    def reached(self, sender_id: int, to_id: int) -> SimMember | None:
        to = self._world.members.get(to_id)
        if to is None or to.state != RUNNING or (sender_id, to_id) in self.cut:
            return None
        return to

    def _accepts(self, to: SimMember, sender: SimMember) -> bool:
        """Accepts messages like `cluster.transport`. Removed members get that information, and unknown ones must
        connect again."""
        if sender.id in to.transport.removed:
            self._inform_removed(to, sender)
            return False
        if sender.id not in to.transport.peers:
            to.replica.report_unknown_peer(sender.id, sender.peer_urls)
            return False
        return self.handshakes.connect(sender, to)

    def ask_members(self, asker: SimMember, other: int, answered: Callable[[Membership | None], None]) -> None:
        delay = self._delay() + self._delay()
        self._world.after(delay, "question", asker, self._answer, asker, other, answered, asker.life)

    def _answer(
        self, asker: SimMember, other_id: int, answered: Callable[[Membership | None], None], life: int
    ) -> None:
        if asker.life == life and asker.state == RUNNING:
            other = self.reached(asker.id, other_id) if (other_id, asker.id) not in self.cut else None
            answered(other.membership if other is not None and other.paused_until <= self._world.now else None)

    def dial(self, member: SimMember) -> None:
        """Simulates new connections to all peers. So a removed member learns about its removal even without sending a
        message."""
        for peer in sorted(member.transport.peers):
            to = self.reached(member.id, peer)
            if to is None or to.paused_until > self._world.now:
                continue
            if member.id in to.transport.removed:
                self._inform_removed(to, member)
            elif member.id in to.transport.peers:
                self.handshakes.connect(member, to)

    def _inform_removed(self, to: SimMember, sender: SimMember) -> None:
        if to.transport.informs_removed:
            self._world.after(self._delay(), "gone", sender, sender.hear_of_removal, sender.life)

    # Snapshots

    def _send_snapshot(self, sender: SimMember, message: Message) -> None:
        """Sends one snapshot at a time to each member. Further ones are ignored, and the result of the first counts for
        them."""
        way = (sender.id, sender.life, message.to)  # a restarted sender doesn't know about it
        if way in self._sending:
            return
        self._sending.add(way)
        low, high = self.delay_ns
        delay = 5 * low + int(self._random.random() * 20 * high)
        self._world.after(delay, "snapshot", None, self._snapshot_arrives, sender, message, sender.life)

    def send_needless_snapshot(self, sender: SimMember, message: Message) -> None:
        """Sends a snapshot to a member that doesn't need it, which a leader may do at any time."""
        self._world.after(1, "snapshot", None, self._snapshot_arrives, sender, message, sender.life)

    def _snapshot_arrives(self, sender: SimMember, message: Message, life: int) -> None:
        self._sending.discard((sender.id, life, message.to))
        if sender.life != life or sender.state != RUNNING:
            return
        to = self.reached(sender.id, message.to)
        ok = to is not None and self._accepts(to, sender) and self._transfer(sender, to, message)
        lied = self._random.random() < 0.05  # the response got lost
        self._world.trace(f"snapshot {sender} {message.snapshot.index if message.snapshot else 0} {ok}")
        if ok and to is not None and to.state == RUNNING:
            to.receive(message)
        if sender.life == life and sender.state == RUNNING:
            sender.replica.report_snapshot(message.to, ok and not lied)
            sender.wake()

    def _transfer(self, sender: SimMember, to: SimMember, message: Message) -> bool:
        assert message.snapshot is not None
        if self._random.random() < max(0.1, self.loss):
            return False
        taken: list[bool] = []

        def transfer() -> None:
            assert message.snapshot is not None
            try:
                with sender.files.snapshots.open(message.snapshot) as source:
                    content = source.read()
                if self._random.random() < 0.05:
                    content = content[: self._random.randrange(len(content))]
                file = to.files.snapshots.begin(message.snapshot)
                try:
                    file.write(content)
                    file.commit()
                    taken.append(True)
                except BaseException:
                    file.abort()
                    raise
            except (OSError, ValueError, DiskFull, StorageFailed):
                return

        to.guarded(transfer)
        return bool(taken)
