"""Clusters of `ClusterNode`s in one event loop: real raft, real applier, disk and network in memory.

Nothing here sleeps for a fixed time: `until` waits for a condition with a deadline, and ticks come from the harness.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

from cluster.applier import Applier, SavedState
from cluster.clock import ClusterClock
from cluster.codec import pack_value, unpack_value
from cluster.disk.disk_status import DiskStatus, Reason
from cluster.members.cluster_version import ClusterVersion
from cluster.members.membership import Member, Membership
from cluster.node import ClusterNode, NodeConfig
from cluster.proposals import Proposals
from cluster.state_machine import Position
from cluster.window import Window
from raft.config import Config
from raft.messages import ConfState, Entry, HardState, Message, Snapshot
from raft.rawnode import RawNode
from raft.storage import MemoryStorage
from tests.support.waiting import until

TICK_SECONDS = 0.005
DEADLINE_SECONDS = 20.0
FULL_WAL = DiskStatus(Reason.LOW_SPACE, refuses_all=True)


class Ledger:
    """A state machine that keeps a list of all applied commands, so that tests see lost and repeated ones."""

    def __init__(self) -> None:
        self.commands: list[Any] = []

    def apply(self, commands: Sequence[Any], position: Position) -> Sequence[Any]:
        self.commands += commands
        return [(position.raft_index, command) for command in commands]

    def membership_changed(self, position: Position) -> None:
        pass

    def dump(self) -> Iterator[bytes]:
        yield pack_value(self.commands)

    def load(self, pieces: Iterable[bytes]) -> None:
        self.commands = [command for piece in pieces for command in unpack_value(piece)]


class Disk:
    """`StoragePort` over raft's MemoryStorage; each save takes `seconds`, and at least one turn of the event loop."""

    def __init__(self, voters: tuple[int, ...]) -> None:
        self.stored = MemoryStorage(ConfState(voters))
        self.appended_bytes = 0
        self.seconds = 0.0
        self.hangs: asyncio.Event | None = None

    async def save(
        self, hard_state: HardState | None, entries: Sequence[Entry], snapshot: Snapshot | None, *, must_sync: bool
    ) -> None:
        await (self.hangs.wait() if self.hangs is not None else asyncio.sleep(self.seconds))
        self.stored.save(hard_state, entries, snapshot)


class Network:
    """Delivers messages in the next turn of the event loop, unless the sender or the receiver is disconnected."""

    def __init__(self) -> None:
        self.nodes: dict[int, ClusterNode] = {}
        self.cut: set[int] = set()
        self.is_lost: Callable[[Message], object] = lambda message: False
        self.delay_seconds = 0.0
        self.dropped = 0

    def send(self, messages: Iterable[Message]) -> None:
        for message in messages:
            if self.delay_seconds:
                asyncio.get_running_loop().call_later(self.delay_seconds, self._deliver, message)
            else:
                asyncio.get_running_loop().call_soon(self._deliver, message)

    def active_since(self, member_id: int) -> float | None:
        return None if member_id in self.cut else 0.0

    def version_of(self, member_id: int) -> str | None:
        return None

    def _deliver(self, message: Message) -> None:
        if message.to in self.nodes and not self.cut & {message.sender, message.to} and not self.is_lost(message):
            self.nodes[message.to].receive(message)
        else:
            self.dropped += 1


class Cluster:
    def __init__(self, size: int, request_timeout: float = DEADLINE_SECONDS, tick: float = TICK_SECONDS) -> None:
        self._tick = tick
        self.at_each_tick: list[Callable[[], object]] = []
        self.ids = tuple(range(1, size + 1))
        self.network = Network()
        self.disks = {id_: Disk(self.ids) for id_ in self.ids}
        self.ledgers = {id_: Ledger() for id_ in self.ids}
        self.nodes = self.network.nodes
        self.wall_ns = 0
        self.program = "0.1.0"
        self._request_timeout = request_timeout
        self._tasks: list[asyncio.Task[None]] = []

    async def __aenter__(self) -> Cluster:
        for id_ in self.ids:
            self.nodes[id_] = self._node(id_)
            self._tasks.append(asyncio.create_task(self.nodes[id_].run()))
        self._tasks.append(asyncio.create_task(self._tick_forever()))
        return self

    async def __aexit__(self, *exception: object) -> None:
        ticker = self._tasks.pop()
        ticker.cancel()
        for node in self.nodes.values():
            node.stop()
        await asyncio.gather(*self._tasks)

    def start(self, id_: int) -> None:
        """Starts a member that was added."""
        self.disks[id_], self.ledgers[id_] = Disk(self.ids), Ledger()
        self.nodes[id_] = self._node(id_)
        self._tasks.insert(0, asyncio.create_task(self.nodes[id_].run()))

    def _node(self, id_: int) -> ClusterNode:
        config = Config(id=id_, random=random.Random(id_), read_ticks=int(self._request_timeout / self._tick))
        raw = RawNode(config, self.disks[id_].stored)
        membership = Membership(7, [Member(i, "", (f"http://m{i}:1",)) for i in self.ids])
        loop, ledger, version = asyncio.get_running_loop(), self.ledgers[id_], ClusterVersion(self.program)

        def now_ns() -> int:
            return int(loop.time() * 1e9)

        window = Window(now_ns, int(10 * self._tick * 1e9))
        proposals = Proposals(id_ << 32, window, getattr(ledger, "expected_seconds", None))
        applier = Applier(ledger, membership, proposals, raw.apply_conf_change, self._no_snapshot, version, now_ns)
        return ClusterNode(
            NodeConfig(id_, 10 * self._tick, self._request_timeout),
            raw=raw,
            storage=self.disks[id_],
            transport=self.network,
            applier=applier,
            membership=membership,
            version=version,
            proposals=proposals,
            clock=ClusterClock(now_ns, lambda: self.wall_ns),
            monotonic=loop.time,
            call_later=loop.call_later,
            on_applied=lambda: None,
        )

    def _no_snapshot(self, snapshot: Snapshot) -> SavedState:
        raise AssertionError("these clusters keep their whole log")

    async def _tick_forever(self) -> None:
        while True:
            await asyncio.sleep(self._tick)
            for node in self.nodes.values():
                node.tick()
            for check in self.at_each_tick:
                check()

    @property
    def leader(self) -> ClusterNode | None:
        """The leader, if all connected members follow it."""
        reachable = [node for id_, node in self.nodes.items() if id_ not in self.network.cut]
        leads = {node.status.lead for node in reachable}
        lead = leads.pop() if len(leads) == 1 else 0
        return self.nodes[lead] if lead and lead not in self.network.cut and self.nodes[lead].is_leader else None

    async def elect(self) -> ClusterNode:
        await until(lambda: self.leader, "a leader")
        assert self.leader is not None
        return self.leader

    def follower(self) -> ClusterNode:
        return next(node for id_, node in self.nodes.items() if not node.is_leader and id_ not in self.network.cut)
