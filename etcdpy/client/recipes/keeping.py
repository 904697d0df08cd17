"""A key that exists as long as its owner refreshes it. Locks, elections and leases are based on this."""

from __future__ import annotations

import os
from abc import abstractmethod
from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from etcdpy.client.errors import CompareFailed, EtcdError, KeyNotFound, LeaseLost, Unavailable, UnknownOutcome
from etcdpy.client.flow import Flow, Sleep, now
from etcdpy.client.keys import checked_ttl
from etcdpy.client.search import BaseSession

REFRESHES_PER_TTL: Final = 3
RETRY_SECONDS: Final = 0.2
LONGEST_WAIT_SECONDS: Final = 1.0
"""`wait_lost` reads the clock this often, because timers stop while the machine is suspended."""


class Phase(Enum):
    """`holding.py` lists the transitions. A key is in doubt while it is HELD and its TTL has passed."""

    PENDING = auto()
    HELD = auto()
    LOST = auto()
    RELEASED = auto()


class Keeping:
    """The flows of one owner. Run `begin` once. Then `keep` runs during the owner's work, until `end`.

    The owner is one process. Its forked child neither holds the key, nor refreshes or removes it."""

    def __init__(self, session: BaseSession, ttl: int, wait: float | None = None) -> None:
        self.wait = wait
        """The time in seconds to wait for other owners. None is for ever."""
        self.on_disowned: Callable[[], object] | None = None
        """Ends `keep`, which wakes an owner that waits for the loss."""
        self._session = session
        self._ttl = checked_ttl(ttl)
        self._every = ttl / REFRESHES_PER_TTL
        self._refreshes_at = 0.0
        self._ends_at = 0.0
        self._phase = Phase.PENDING
        self._is_lost = False  # the cluster has refused a renewal; a pending owner then creates a new key
        self._is_discarded = False
        self._process = os.getpid()

    @property
    def held(self) -> bool:
        """Whether the key surely still exists. This reads the clock, so it is also correct directly after a pause of
        the whole process. Reading it makes a loss final, so read it only to tell the program."""
        if self._phase is Phase.HELD and not self.is_certain:
            self._phase = Phase.LOST
        return self._phase is Phase.HELD

    @property
    def is_certain(self) -> bool:
        """Like `held`, but a later renewal can make it true again."""
        return self._is_renewable and now() < self._ends_at

    @property
    def _is_renewable(self) -> bool:
        return self._phase is Phase.HELD and not self._is_lost and not self._is_inherited

    @property
    def _needs_removal(self) -> bool:
        """Whether the cluster may still store something of this owner."""
        return not (self._is_lost or self._is_discarded)

    @property
    def seconds_left(self) -> float:
        """Until `held` becomes false without a refresh."""
        return self._ends_at - now()

    @property
    def _is_inherited(self) -> bool:
        return self._process != os.getpid()

    def seconds_to_next_check(self, deadline: float) -> float:
        """How long `wait_lost` may sleep before it reads `held` again."""
        return min(deadline - now(), self.seconds_left, LONGEST_WAIT_SECONDS)

    def wait_until(self, deadline: float) -> None:
        """Replaces `wait`. Call it before `begin`."""
        self.wait = max(deadline - now(), 0.0)

    @abstractmethod
    def begin(self) -> Flow[None]: ...

    @abstractmethod
    def _refresh(self) -> Flow[None]:
        """Raises an `EtcdError` other than Unavailable and UnknownOutcome if the key is lost."""

    @abstractmethod
    def _remove(self) -> Flow[None]:
        """Raises KeyNotFound if the key is lost."""

    def disown(self) -> None:
        """Makes `held` false, before the key is withdrawn and another client can get it."""
        self._phase = Phase.RELEASED
        self.stop_renewing()

    def stop_renewing(self) -> None:
        wake, self.on_disowned = self.on_disowned, None  # a cancelled task refers to this object: avoid the cycle
        if wake is not None:
            wake()

    @abstractmethod
    def withdraw(self, timeout: float) -> Flow[None]:
        """One attempt to remove the key, also that of an unfinished `begin`."""

    def keep(self) -> Flow[None]:
        """Refreshes the key until it is lost. Run `discard` afterwards."""
        while self._is_renewable:
            yield Sleep(max(self._refreshes_at - now(), 0.0))
            if self._is_renewable:  # the program may have looked meanwhile; greenlets and tasks survive a fork
                yield from self._refresh_once()
        if self._phase is Phase.HELD:
            self._phase = Phase.LOST

    def discard(self) -> Flow[bool]:
        """Remove a lost key as soon as a member answers: a new leader would grant it another TTL. Returns False if
        `end` or the client's `close` has taken over."""
        while self._phase is Phase.LOST and not self._is_inherited:
            yield from self.discard_once()
            if not self._needs_removal:
                return True
            yield Sleep(RETRY_SECONDS)
        return False

    def discard_once(self) -> Flow[None]:
        if not self._needs_removal:
            return
        try:
            yield from self.withdraw(min(self._every, self._session.timeout))
        except (Unavailable, UnknownOutcome, CompareFailed):
            return
        except EtcdError:
            pass  # the key is gone, or its TTL must remove it
        self._is_discarded = True

    def end(self) -> Flow[None]:
        """Removes the key. Raises LeaseLost if it was lost before. If no member answers, the TTL removes the key."""
        if self._is_inherited:
            return
        was_held = self.held
        self.disown()
        if self._is_lost:
            yield from self.discard_once()
        may_be_removed = False
        deadline = now() + min(self._ttl, self._session.timeout)
        while not (self._is_lost or self._is_discarded) and now() < deadline:
            try:
                yield from self._remove()
                break
            except (Unavailable, UnknownOutcome, CompareFailed) as error:  # CompareFailed: a refresh changed the key
                may_be_removed |= isinstance(error, UnknownOutcome)
                yield Sleep(RETRY_SECONDS)
            except KeyNotFound:
                was_held &= may_be_removed
                break
            except EtcdError:
                break
        if not was_held:
            raise LeaseLost("the key was lost before its owner released it", cause=self.key)

    @property
    @abstractmethod
    def key(self) -> str: ...

    def _refresh_once(self) -> Flow[None]:
        asked = now()
        try:
            yield from self._refresh()
        except (Unavailable, UnknownOutcome):
            self._refreshes_at = now() + RETRY_SECONDS
        except EtcdError:
            self._is_lost = True
        else:
            self._lives_from(asked)

    def _lives_from(self, asked: float) -> None:
        """The server starts the TTL when it applies the request, so never before `asked`."""
        self._ends_at = asked + self._ttl
        self._refreshes_at = asked + self._every


def acquire_seconds(blocking: bool, timeout: float | None) -> float | None:
    """The time that the arguments of `threading.Lock.acquire` allow, or None if they set no limit."""
    if blocking not in (True, False):  # in python-etcd3 and aetcd, the first argument is the timeout
        raise TypeError(f"blocking {blocking!r}: expected True or False. For a number of seconds, use timeout=")
    if timeout is None or timeout == -1:
        return None if blocking else 0.0
    if not blocking:
        raise ValueError(f"timeout {timeout!r}: a call with blocking=False can't have one")
    if not isinstance(timeout, int | float) or not timeout >= 0:
        raise ValueError(f"timeout {timeout!r}: expected a number of seconds, or -1")
    return timeout
