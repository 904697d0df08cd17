"""The commands that raft has not been given yet. Clients take turns by bytes, and each client's order is kept.

The turns are weighted fair queueing. Each client has a lane. A virtual clock counts the bytes that each lane would have
got if all were served at the same time. The first command of a lane has a *tag*: the clock when it became the first,
plus its own size. The lowest tag goes next. For example, A, B and C each wait with 30 KB, so their tags are 30. A is
taken, and the clock is at 10. If D sends 1 KB now, it gets tag 11, and goes before B and C.

Besides its bytes, a command has its *work*: the expected time to apply it. For the turns, work counts like bytes.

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

BYTES_PER_SECOND: Final = 10_000_000
"""For the turns, a second of work counts as this many bytes."""

MAX_PASSED: Final = 16
"""After this many batches without it, the lane that has waited longest goes first. Otherwise, a large command could
time out among thousands of clients with small ones."""

_SWEPT_FROM: Final = 1000


def ignore(result: Any) -> None:
    pass


class Asked:
    """A packed command. `begun` is the time of the request (monotonic clock, seconds). `queue` is None once the command
    has left it."""

    __slots__ = ("begun", "client", "done", "lane", "packed", "queue", "work")

    def __init__(
        self, packed: bytes, work: float, done: Done, begun: float, client: Hashable, queue: CommandQueue
    ) -> None:
        self.packed = packed
        self.work = work
        self.done = done
        self.begun = begun
        self.client = client
        self.queue: CommandQueue | None = queue
        self.lane: _Lane | None = None

    def cancel(self) -> None:
        """Frees the command and ends it with `Cancelled`. Does nothing if raft has it already, or if it has ended."""
        if self.queue is not None:
            self.queue.withdraw(self)(Cancelled())


def _turn_bytes(asked: Asked) -> int:
    return len(asked.packed) + OVERHEAD_BYTES + int(asked.work * BYTES_PER_SECOND)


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
        self._arrived_work = 0.0
        self._max_weight = max_weight
        self._arrived: list[Asked] = []
        self._lanes: dict[Hashable, _Lane] = {}  # the one that has waited longest comes first
        self._turns: list[tuple[int, int, _Lane]] = []  # a heap of tag, number of arrival, and lane
        self._clock = 0
        self._ahead: list[int] = []  # a heap of the tags of finished lanes, which count until the clock is there
        self._passed = 0
        self._arrivals = 0
        self._withdrawn = 0

    def add(self, packed: bytes, done: Done, now: float, client: Hashable, work: float = 0.0) -> Asked | None:
        """Returns None if the command was refused at once."""
        asked = Asked(packed, work, done, now, client, self)
        self._arrived_work += work
        self._arrived.append(asked)
        self.count += 1
        self.size += len(packed)
        if self._weight() > self._max_weight:
            self._shed()
        return None if asked.queue is None else asked

    def _weight(self) -> int:
        return self.size + self.count * OVERHEAD_BYTES

    def take(self, max_bytes: int, max_work: float, max_first_bytes: float, max_first_work: float) -> list[Asked]:
        """Removes the commands whose turn it is, as far as they fit. The first one has its own, higher limits."""
        if not self._turns and not self._withdrawn and self.size <= max_bytes and self._arrived_work <= max_work:
            taken, self._arrived, self._arrived_work = self._arrived, [], 0.0
            for asked in taken:
                asked.queue = None
            self.count = self.size = 0
            return taken
        self._sort_arrived()
        if not self._turns:
            return []
        longest = next(iter(self._lanes.values()))
        waited = longest.commands[0]
        if self._passed >= MAX_PASSED and len(waited.packed) <= max_first_bytes and waited.work <= max_first_work:
            self._turns = [(-1 if lane is longest else tag, arrival, lane) for tag, arrival, lane in self._turns]
            heapify(self._turns)
        taken = []
        while self._turns:
            asked = self._turns[0][2].commands[0]
            size = len(asked.packed)
            if asked.queue is None:
                self._withdrawn -= 1
            elif (size <= max_bytes and asked.work <= max_work) or (
                not taken and size <= max_first_bytes and asked.work <= max_first_work
            ):
                max_bytes, max_work = max_bytes - size, max_work - asked.work
                self._leave(asked)
                taken.append(asked)
                self._clock += _turn_bytes(asked) // (len(self._turns) + len(self._ahead)) + 1
            else:
                break
            self._end_turn()
        if taken:
            self._passed = 0 if waited.queue is None else self._passed + 1
        return taken

    def _end_turn(self) -> None:
        tag, arrival, lane = self._turns[0]
        lane.commands.popleft()
        del self._lanes[lane.client]
        if lane.commands:
            self._lanes[lane.client] = lane
            heapreplace(self._turns, (self._next_tag(lane), arrival, lane))
        else:
            heappop(self._turns)
            heappush(self._ahead, tag)
        while self._ahead and (self._ahead[0] <= self._clock or not self._turns):
            heappop(self._ahead)

    def _next_tag(self, lane: _Lane) -> int:
        return self._clock + _turn_bytes(lane.commands[0])

    def _sort_arrived(self) -> None:
        arrived, self._arrived, self._arrived_work = self._arrived, [], 0.0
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
        if not self.count or self._withdrawn > self.count + _SWEPT_FROM:  # no turn may come to free their clients
            self._sweep()
        return done

    def _empty(self, asked: Asked) -> Done:
        self._leave(asked)
        done, asked.done, asked.packed, asked.work = asked.done, ignore, b"", 0.0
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
