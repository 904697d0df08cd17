"""Decides whose TLS handshake takes the next step, when a port has more than it can take at once.

A handshake costs the member milliseconds, and a client almost nothing. So only `AT_ONCE` steps of a port run at a time,
which also bounds the event loop's work for them in one iteration. The clients' addresses take turns. For example,
behind 10,000 connections of one host, the step of another host waits for one of them, and for those that run.

Within an address, handshakes that have begun get most turns, because their timeout runs, and their memory is in use.
New connections go in their order. Only every fourth is the newest, so that a client can overtake a burst.
"""

from __future__ import annotations

import itertools
from collections import OrderedDict, deque
from collections.abc import Callable
from typing import Final

from etcdpy.server.process.record import DELAYS

AT_ONCE: Final = 16
_ORDER: Final = 3 * ("begun", "begun", "oldest") + ("begun", "begun", "newest")

Step = Callable[[], bool]
"""Begins a step. Returns False if its connection has ended meanwhile."""


class HandshakeQueue:
    """A connection has at most one place in it, so the limit of descriptors bounds its length."""

    def __init__(self) -> None:
        self._running = 0
        self._addresses: OrderedDict[str, _Waiting] = OrderedDict()

    def add(self, address: str, step: Step, *, has_begun: bool) -> None:
        """Calls `step` in its turn, which may be now. If it returns True, `release` must follow later."""
        if self._running < AT_ONCE:
            self._running += step()
            return
        DELAYS["cpu"] += 1
        waiting = self._addresses.get(address) or self._addresses.setdefault(address, _Waiting())
        (waiting.begun if has_begun else waiting.new).append(step)

    def release(self) -> None:
        self._running -= 1
        while self._addresses and self._running < AT_ONCE:
            address, waiting = self._addresses.popitem(last=False)
            step = waiting.take()
            if waiting.begun or waiting.new:
                self._addresses[address] = waiting
            self._running += step()


class _Waiting:
    """The steps of one address."""

    def __init__(self) -> None:
        self.begun: deque[Step] = deque()
        self.new: deque[Step] = deque()
        self._order = itertools.cycle(_ORDER)

    def take(self) -> Step:
        while True:
            choice = next(self._order)
            if steps := self.begun if choice == "begun" else self.new:
                return steps.pop() if choice == "newest" else steps.popleft()
