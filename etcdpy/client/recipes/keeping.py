"""A key that exists as long as its owner refreshes it. Locks, elections and leases are based on this."""

from __future__ import annotations

import os
from abc import abstractmethod
from collections.abc import Callable
from typing import Final

from etcdpy.client.errors import CompareFailed, EtcdError, KeyNotFound, LeaseLost, Unavailable, UnknownOutcome
from etcdpy.client.flow import Flow, Sleep, now
from etcdpy.client.keys import checked_ttl
from etcdpy.client.search import BaseSession

REFRESHES_PER_TTL: Final = 3
RETRY_SECONDS: Final = 0.2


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
        self._is_lost = False
        self._is_owner = False
        self._process = os.getpid()

    @property
    def held(self) -> bool:
        """Whether the key surely still exists. This reads the clock, so it is also correct directly after a pause of
        the whole process."""
        return self._is_owner and not self._is_lost and now() < self._ends_at and not self._is_inherited

    @property
    def seconds_left(self) -> float:
        """Until `held` becomes false without a refresh."""
        return self._ends_at - now()

    @property
    def _is_inherited(self) -> bool:
        return self._process != os.getpid()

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
        self._is_owner = False
        if (wake := self.on_disowned) is not None:
            wake()

    @abstractmethod
    def withdraw(self, timeout: float) -> Flow[None]:
        """One attempt to remove the key, also that of an unfinished `begin`."""

    def keep(self) -> Flow[None]:
        """Refreshes the key until it is lost."""
        while not self._is_lost:
            yield Sleep(max(self._refreshes_at - now(), 0.0))
            if self._is_inherited:  # greenlets and tasks survive a fork
                return
            yield from self._refresh_once()

    def end(self) -> Flow[None]:
        """Removes the key. Raises LeaseLost if it was lost before. If no member answers, the TTL removes the key."""
        if self._is_inherited:
            return
        was_held = self.held
        self._is_owner = False
        may_be_removed = False
        deadline = now() + min(self._ttl, self._session.timeout)
        while not self._is_lost and now() < deadline:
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
