"""The one resolver of this process.

`getaddrinfo` can't be cancelled, and takes 10 s or more while a DNS server is silent. A caller that gives up and asks
again occupies one more thread each time, until a pool has none left for the names that work. So:

- A name has at most one look-up under way. All callers share it, and it goes on after they have left.
- Each look-up has its own daemon thread, so it delays neither another name nor the exit.
- While DNS is silent or fails, callers get the name's last good addresses.

For example, if the first name server is down, each look-up takes 5 s. The first caller gives up after 2 s. Its retry at
6 s begins the next look-up, waits a moment for it, and goes on with the addresses from the first one.

This is no cache. Each new connection asks the system's resolver, so a name that has moved is found at once.
"""

from __future__ import annotations

import os
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

from etcdpy.base.daemon_threads import start_thread
from etcdpy.base.moved import logger_name
from etcdpy.base.names.spelling import parse_ip

if TYPE_CHECKING:
    from logging import Logger

FRESH_SECONDS: Final = 0.25
"""A look-up gets this long before the last good addresses are used instead."""
MAX_NAMES: Final = 1024
"""Peers and registered services come and go for years, each with a new name."""


class DnsError(OSError):
    """A hostname did not resolve. If `is_pending` is true, the lookup is still running, and a retry may succeed."""

    def __init__(self, reason: str, *, is_pending: bool = False) -> None:
        super().__init__(reason)
        self.strerror = reason  # aiohttp shows only this
        self.is_pending = is_pending


class Address(NamedTuple):
    """An IP address. A link-local one has its zone in `host`, because uvloop reads only that."""

    family: socket.AddressFamily
    host: str
    zone: int = 0

    def with_port(self, port: int) -> tuple[Any, ...]:
        """The argument for `socket.connect`."""
        return (self.host, port, 0, self.zone) if self.family == socket.AF_INET6 else (self.host, port)


class Lookup:
    """One call of `getaddrinfo`. Until it succeeds, `addresses` are those of the name's last good one."""

    def __init__(self, host: str, previous: Lookup | None = None) -> None:
        self.host = host
        self.addresses: tuple[Address, ...] = previous.addresses if previous else ()
        self.failure: str = previous.failure if previous else ""
        """Why the name's last finished look-up has failed, or ""."""
        self.listeners: set[Callable[[], object]] = set()
        """The look-up's thread calls them when it has finished."""
        self.has_begun = False
        self._began = time.monotonic()
        self._turn = threading.Lock()
        self._finished = threading.Event()

    @property
    def is_finished(self) -> bool:
        return self._finished.is_set()

    @property
    def is_current(self) -> bool:
        """Whether `addresses` come from this very look-up."""
        return self.is_finished and not self.failure

    def patience(self, seconds: float) -> float:
        """How long a caller with `seconds` should wait. If there are addresses, it keeps time to connect to them."""
        if self.is_finished:
            return 0.0
        return min(self._began + FRESH_SECONDS - time.monotonic(), seconds / 4) if self.addresses else seconds

    def wait(self, seconds: float) -> tuple[Address, ...]:
        """Blocks for at most `seconds`. Raises DnsError."""
        if (patience := self.patience(seconds)) > 0:
            self._finished.wait(patience)
        return self.result()

    def result(self) -> tuple[Address, ...]:
        """The best addresses that are known now. Raises DnsError if there are none."""
        is_pending = not self.is_finished  # first, because the thread sets it last
        if not self.addresses:
            raise DnsError(self.problem(), is_pending=is_pending)
        return self.addresses

    def blame(self, error: OSError) -> OSError:
        """The error for a failed connection. If the addresses may be out of date, it says that DNS may be the cause."""
        if self.is_current:
            return error
        reason = error.strerror or str(error) or "no answer in time"
        tried = ", ".join(address.host for address in self.addresses)
        return DnsError(f"{self.problem()}, and at its last address {tried}: {reason}", is_pending=not self.is_finished)

    def problem(self) -> str:
        """Why it is not current."""
        if self.failure:
            return f"the DNS look-up of {self.host} failed ({self.failure})"
        return f"DNS has not answered for {self.host}"

    def run(self) -> None:
        """Only the first call has an effect."""
        if not self._turn.acquire(blocking=False):
            return
        try:
            self.has_begun = True
            found = _getaddrinfo()(self.host, None, type=socket.SOCK_STREAM)
        except OSError as error:
            self.fail(error.strerror or str(error))
        else:
            if self.failure and self.addresses:
                _log().info("DNS answers again for %s", self.host)
            self.addresses = tuple(dict.fromkeys(_address(family, place) for family, *_, place in found))
            self.failure = ""
        finally:
            self.finish()

    def fail(self, reason: str) -> None:
        is_news, self.failure = not self.failure, reason
        if is_news and self.addresses:
            _log().warning("%s: its last good addresses stay in use", self.problem())

    def finish(self) -> None:
        self._finished.set()
        for listener in self.listeners.copy():
            listener()


def _getaddrinfo() -> Callable[..., list[Any]]:
    """After `patch_all(thread=False)`, gevent's function would leave an event loop behind in each of our threads."""
    gevent = sys.modules.get("gevent.monkey")
    if gevent and gevent.is_module_patched("socket") and not gevent.is_module_patched("threading"):
        return cast("Callable[..., list[Any]]", gevent.get_original("socket", "getaddrinfo"))
    return socket.getaddrinfo


def _address(family: socket.AddressFamily, place: tuple[Any, ...]) -> Address:
    zone = place[3] if len(place) == 4 else 0
    return Address(family, f"{place[0].partition('%')[0]}%{zone}" if zone else place[0], zone)


class _Names:
    """The latest look-up of each name, the oldest first."""

    def __init__(self) -> None:
        self._lookups: dict[str, Lookup] = {}
        self._locks: dict[int, threading.RLock] = {}
        """Reentrant, because a signal handler may use a client, too."""

    def latest(self, name: str) -> Lookup | None:
        return self._lookups.get(name)

    def share(self, name: str) -> Lookup:
        """The name's unfinished look-up, or else a new one."""
        process = os.getpid()  # uWSGI forks without Python's hooks
        with self._locks.get(process) or self._locks.setdefault(process, threading.RLock()):
            if len(self._locks) > 1:
                self._adopt(process)
            previous = self._lookups.get(name)
            if previous is not None and not previous.is_finished:
                return previous
            if self._lookups.pop(name, None) is None and len(self._lookups) >= MAX_NAMES:
                self._forget_one()
            lookup = self._lookups[name] = Lookup(name, previous)
            return lookup

    def _adopt(self, process: int) -> None:
        """A forked child keeps its parent's addresses, but has none of the threads that would finish the look-ups."""
        self._locks = {process: self._locks[process]}
        self._lookups = {name: Lookup(name, lookup) for name, lookup in self._lookups.items()}
        for lookup in self._lookups.values():
            lookup.finish()

    def _forget_one(self) -> None:
        """Names that never had an address go first, so that a flood of them costs no peer its addresses."""
        finished = [lookup for lookup in self._lookups.values() if lookup.is_finished]
        if finished:
            del self._lookups[min(finished, key=lambda lookup: bool(lookup.addresses)).host]


_NAMES: Final = _Names()


def look_up(host: str, *, may_block: bool = False) -> Lookup:
    """Returns the name's look-up at once, and begins one unless it is under way. That of an IP address is finished.
    Raises ValueError for a text that can't be a name.

    A program that exits can start no thread. With `may_block`, the caller then does the work."""
    if parse_ip(host):
        lookup = Lookup(host)
        lookup.run()
        return lookup
    host.encode("idna")
    lookup = _NAMES.share(host.lower())
    if not lookup.has_begun:  # not only a new one: Ctrl-C or an alarm may have kept its first caller from beginning it
        try:
            start_thread(f"look-up of {host}", lookup.run)
        except RuntimeError as error:
            if may_block and not lookup.addresses:
                lookup.run()
            else:
                lookup.failure = str(error)
                lookup.finish()
    return lookup


def look_up_all(hosts: Iterable[str]) -> list[Lookup]:
    """The look-ups run at the same time. Texts that can't be names are left out."""
    lookups = []
    for host in hosts:
        with suppress(ValueError):
            lookups.append(look_up(host, may_block=True))
    return lookups


def wait_for_any(hosts: Iterable[str], seconds: float) -> None:
    """Blocks until one of the hosts has an address. Raises DnsError when all have failed, or after `seconds`."""
    lookups, changed, deadline = look_up_all(hosts), threading.Event(), time.monotonic() + seconds
    try:
        for lookup in lookups:
            lookup.listeners.add(changed.set)
        while lookups:
            changed.clear()
            is_pending = not all(lookup.is_finished for lookup in lookups)
            if any(lookup.addresses for lookup in lookups):
                return
            if not is_pending or not changed.wait(max(deadline - time.monotonic(), 0)):
                raise DnsError("; ".join(lookup.problem() for lookup in lookups), is_pending=is_pending)
    finally:
        for lookup in lookups:
            lookup.listeners.discard(changed.set)


def problem_with(host: str) -> str:
    """For a caller that has waited for another one's connection: what is wrong with the name's look-up, or ""."""
    lookup = _NAMES.latest(host.lower())
    return "" if lookup is None or lookup.is_current else lookup.problem()


@cache
def _log() -> Logger:
    """Silent until the program configures logging, like the client's."""
    import logging  # `etcdpyctl` must start quickly

    found = logging.getLogger(logger_name(__name__))
    found.addHandler(logging.NullHandler())
    return found
