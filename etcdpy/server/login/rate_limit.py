"""Limits the rate of wrong passwords: for each user at each address, and for each address in total.

Both are token buckets: `burst` attempts, refilled at `per_second`. An attempt takes its token before the check, so
parallel requests don't avoid the limit. A right password gives the token back. A client that repeats an old password
uses one token only, because `verifier` remembers the result. An attacker at another address cannot lock a user out.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from typing import Final, NamedTuple, TypeAlias

MAX_BUCKETS: Final = 4096

_Key: TypeAlias = tuple[str, str | None]


class Rate(NamedTuple):
    burst: float
    per_second: float


PER_USER_AND_ADDRESS: Final = Rate(20, 5)
PER_ADDRESS: Final = Rate(40, 10)
"""One address can't keep a thread busy: at bcrypt's default cost, a thread checks about 13 passwords a second."""


class RateLimit:
    """`clock` is monotonic, in seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self.clock = clock
        self._tokens: OrderedDict[_Key, tuple[float, float]] = OrderedDict()

    def take(self, user: str, address: str) -> bool:
        """Takes a token for an attempt. Returns False if none is left."""
        buckets = _buckets(user, address)
        if any(self._left(key, rate) < 1 for key, rate in buckets):
            return False
        for key, rate in buckets:
            self._add(key, rate, -1)
        return True

    def give_back(self, user: str, address: str) -> None:
        """Returns the token of an attempt with the right password."""
        for key, rate in _buckets(user, address):
            self._add(key, rate, 1)

    def seconds_until(self, user: str, address: str) -> float:
        """The time until the next attempt is allowed, if there are no others in between."""
        return max((1 - self._left(key, rate)) / rate.per_second for key, rate in _buckets(user, address))

    def _left(self, key: _Key, rate: Rate) -> float:
        tokens, at = self._tokens.get(key, (rate.burst, 0.0))
        return min(rate.burst, tokens + (self.clock() - at) * rate.per_second)

    def _add(self, key: _Key, rate: Rate, tokens: int) -> None:
        self._tokens[key] = min(rate.burst, self._left(key, rate) + tokens), self.clock()
        self._tokens.move_to_end(key)
        if len(self._tokens) > MAX_BUCKETS:
            self._tokens.popitem(last=False)


def _buckets(user: str, address: str) -> tuple[tuple[_Key, Rate], ...]:
    return ((address, user), PER_USER_AND_ADDRESS), ((address, None), PER_ADDRESS)
