"""The commands that raft has not been given yet. Clients take turns by bytes, and each client's order is kept.

The turns are self-clocked fair queueing (Golestani, 1994). Each client has a lane. The first command of a lane has a
*tag*: the tag of the command that was taken last, plus its own weight. The lowest tag goes next. For example, A waits
with commands of 30, 30 and 30 KB, and its first one is taken at tag 30. The next one has tag 60. If B sends 1 KB now,
it gets tag 31, and goes first. So a small command passes the bulk load of any number of clients, and starves none.

Most of the time, all waiting commands can be taken at once. So they are sorted into lanes only when they can't.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable
from heapq import heapify, heappop, heappush, heapreplace
from typing import Any, Final

from cluster.errors import Cancelled, TooManyRequests

Done = Callable[[Any], None]
"""Receives the result of the state machine, or the error that ended the request."""

OVERHEAD_BYTES: Final = 2048
"""About the memory of a waiting request besides its command. A command's *weight* is its size plus this."""

MAX_WEIGHT: Final = 192 << 20
"""The last resort behind the flow control of the APIs. Above it, the clients that hold most are refused."""

_SWEPT_FROM: Final = 1000


def _ignore(result: Any) -> None:
    pass


class Asked:
    """A packed command. `begun` is the time of the request (monotonic clock, seconds). `queue` is None once the command
    has left it."""

    __slots__ = ("begun", "client", "done", "lane", "packed", "queue")

    def __init__(self, packed: bytes, done: Done, begun: float, client: Hashable, queue: CommandQueue) -> None:
        self.packed = packed
        self.done = done
        self.begun = begun
        self.client = client
        self.queue: CommandQueue | None = queue
        self.lane: _Lane | None = None

    def cancel(self) -> None:
        """Frees the command and ends it with `Cancelled`. Does nothing if raft has it already, or if it has ended."""
        if self.queue is not None:
            self.queue.withdraw(self)(Cancelled())


class _Lane:
    """The commands of one client. Withdrawn ones stay, empty, until their turn or a sweep."""

    __slots__ = ("client", "commands", "weight")

    def __init__(self, client: Hashable) -> None:
        self.client = client
        self.commands: deque[Asked] = deque()
        self.weight = 0


class CommandQueue:
    """`count` and `size` are the number of waiting commands, and their bytes."""

    def __init__(self, max_weight: int = MAX_WEIGHT) -> None:
        self.count = 0
        self.size = 0
        self._max_weight = max_weight
        self._arrived: list[Asked] = []
        self._lanes: dict[Hashable, _Lane] = {}
        self._turns: list[tuple[int, int, _Lane]] = []  # a heap of tag, number of arrival, and lane
        self._tag = 0
        self._arrivals = 0
        self._withdrawn = 0

    def add(self, packed: bytes, done: Done, now: float, client: Hashable) -> Asked | None:
        """Returns None if the command was refused at once."""
        asked = Asked(packed, done, now, client, self)
        self._arrived.append(asked)
        self.count += 1
        self.size += len(packed)
        if self._weight() > self._max_weight:
            self._shed()
        return None if asked.queue is None else asked

    def _weight(self) -> int:
        return self.size + self.count * OVERHEAD_BYTES

    def take(self, max_bytes: int, max_count: int, *, at_least_one: bool) -> list[Asked]:
        """Removes the commands whose turn it is, as far as they fit."""
        if not self._turns and not self._withdrawn and self.size <= max_bytes and self.count <= max_count:
            taken, self._arrived = self._arrived, []
            for asked in taken:
                asked.queue = None
            self.count = self.size = 0
            return taken
        self._sort_arrived()
        taken = []
        while self._turns and len(taken) < max_count:
            tag, arrival, lane = self._turns[0]
            asked = lane.commands[0]
            if asked.queue is not None:
                max_bytes -= len(asked.packed)
                if max_bytes < 0 and (taken or not at_least_one):
                    break
                self._leave(asked)
                taken.append(asked)
                self._tag = tag
            else:
                self._withdrawn -= 1
            lane.commands.popleft()
            if lane.commands:
                heapreplace(self._turns, (self._next_tag(lane), arrival, lane))
            else:
                heappop(self._turns)
                del self._lanes[lane.client]
        return taken

    def _next_tag(self, lane: _Lane) -> int:
        return self._tag + len(lane.commands[0].packed) + OVERHEAD_BYTES

    def _sort_arrived(self) -> None:
        arrived, self._arrived = self._arrived, []
        for asked in arrived:
            if asked.queue is None:
                self._withdrawn -= 1
                continue
            lane = self._lanes.get(asked.client)
            if lane is None:
                lane = self._lanes[asked.client] = _Lane(asked.client)
            lane.commands.append(asked)
            lane.weight += len(asked.packed) + OVERHEAD_BYTES
            asked.lane = lane
            if len(lane.commands) == 1:
                self._arrivals += 1
                heappush(self._turns, (self._next_tag(lane), self._arrivals, lane))

    def _leave(self, asked: Asked) -> None:
        self.count -= 1
        self.size -= len(asked.packed)
        if asked.lane is not None:
            asked.lane.weight -= len(asked.packed) + OVERHEAD_BYTES
        asked.queue = asked.lane = None

    # Commands that end here

    def withdraw(self, asked: Asked) -> Done:
        """Removes a waiting command. Returns its callback."""
        done = self._empty(asked)
        if self._withdrawn > self.count + _SWEPT_FROM:
            self._sweep()
        return done

    def _empty(self, asked: Asked) -> Done:
        self._leave(asked)
        done, asked.done, asked.packed = asked.done, _ignore, b""
        self._withdrawn += 1
        return done

    def _sweep(self) -> None:
        self._sort_arrived()
        for lane in self._lanes.values():
            lane.commands = deque([asked for asked in lane.commands if asked.queue is not None])
        self._lanes = {client: lane for client, lane in self._lanes.items() if lane.commands}
        self._turns = [turn for turn in self._turns if turn[2].commands]
        heapify(self._turns)
        self._withdrawn = 0

    def take_old(self, begun_before: float) -> list[tuple[float, Done]]:
        """Removes the commands that were requested before this time. Returns their times and callbacks."""
        self._sort_arrived()
        old: list[tuple[float, Done]] = []
        for lane in self._lanes.values():
            for asked in lane.commands:
                if asked.begun >= begun_before:
                    break
                if asked.queue is not None:
                    old.append((asked.begun, self._empty(asked)))
        if old:
            self._sweep()
        return old

    def _shed(self) -> None:
        """Refuses the newest commands of the clients that hold most. It frees a little more than necessary, so that a
        flood doesn't repeat this search for each command."""
        self._sweep()
        heaviest = [(-lane.weight, -arrival, lane) for _, arrival, lane in self._turns]
        heapify(heaviest)
        refused: list[Done] = []
        while self._weight() > self._max_weight - self._max_weight // 16:
            _, arrival, lane = heaviest[0]
            refused.append(self._empty(lane.commands.pop()))
            heapreplace(heaviest, (-lane.weight, arrival, lane))
        self._sweep()
        for done in reversed(refused):
            done(TooManyRequests())
