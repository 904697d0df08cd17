"""Decides whether URLs mean the same place.

Operators write one place in several ways: `--initial-cluster` has a host's name, and the advertised URL its address or
another name. So URLs are first compared in their normal form, which needs no DNS, and then by their addresses. DNS
often learns a name some seconds after its host has started. So a look-up that fails is retried, and is never taken for
a difference: without an answer, there is no verdict, but a DnsError.

This is for a member's own flags. A peer's identity never depends on DNS, only on its certificate and its ids.
"""

from __future__ import annotations

import itertools
import logging
import time
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final, NamedTuple, TypeVar
from urllib.parse import urlsplit

from etcdpy.base.moved import logger_name
from etcdpy.base.names.resolver import DnsError, look_up
from etcdpy.base.names.spelling import host_of, normal_host

T = TypeVar("T")
Resolve = Callable[[str], Collection[str]]
"""Returns the addresses of a name without waiting, or raises DnsError."""

PATIENCE_SECONDS: Final = 30.0  # as in etcd
FIRST_PAUSE_SECONDS: Final = 0.005
LONGEST_PAUSE_SECONDS: Final = 0.5
QUIET_SECONDS: Final = 1.0

log = logging.getLogger(logger_name(__name__))


class Place(NamedTuple):
    """The normal form of a URL. For a Unix socket, and for a text that is no URL, `host` has all after the scheme."""

    scheme: str
    host: str
    port: int | None


def places(urls: Iterable[str]) -> frozenset[Place]:
    """For those who can't wait for DNS: equal places are the same, but different ones may be the same, too."""
    return frozenset(
        place._replace(host=normal_host(place.host)) if place.port else place for place in map(_split, urls)
    )


def known_addresses(host: str) -> list[str]:
    """Begins a look-up, and returns what the last good one has found. Raises DnsError."""
    return [address.host for address in look_up(host).result()]


def matching(
    urls: Sequence[str],
    candidates: Sequence[Sequence[str]],
    resolve: Resolve = known_addresses,
    seconds: float | None = None,
) -> list[int]:
    """The positions of the candidates that have the same places as `urls`. If some have them by their text, DNS is not
    asked. It blocks for at most `seconds`, by default PATIENCE_SECONDS. Raises DnsError if no candidate is known to
    match, and DNS leaves one open."""
    own = places(urls)
    if equal := [position for position, theirs in enumerate(candidates) if places(theirs) == own]:
        return equal
    return patiently(lambda: _by_addresses(urls, candidates, resolve), seconds)


def patiently(question: Callable[[], T], seconds: float | None = None) -> T:
    """Repeats a question while it raises DnsError, for at most `seconds`, by default PATIENCE_SECONDS."""
    patience = Patience(seconds)
    while True:
        try:
            return question()
        except DnsError as error:
            if (pause := patience.pause_after(error)) is None:
                raise
        time.sleep(pause)


class Patience:
    """The backoff of one wait for DNS. A wait that people would notice gets one line in the log."""

    def __init__(self, seconds: float | None) -> None:
        self._seconds = PATIENCE_SECONDS if seconds is None else seconds
        self._began = time.monotonic()
        self._pause = FIRST_PAUSE_SECONDS
        self._has_told = False

    def pause_after(self, error: DnsError) -> float | None:
        """None when the time is over."""
        waited = time.monotonic() - self._began
        if waited >= self._seconds:
            return None
        if waited >= QUIET_SECONDS and not self._has_told:
            self._has_told = True
            log.warning("waiting up to %g s for DNS: %s", self._seconds, str(error))
        pause, self._pause = self._pause, min(2 * self._pause, LONGEST_PAUSE_SECONDS)
        return min(pause, self._seconds - waited)


def _by_addresses(urls: Sequence[str], candidates: Sequence[Sequence[str]], resolve: Resolve) -> list[int]:
    comparison, own = _Comparison(resolve), [*map(_split, urls)]
    verdicts = [comparison.of_lists(own, [*map(_split, theirs)]) for theirs in candidates]
    if None in verdicts and True not in verdicts:
        raise DnsError("; ".join(comparison.problems))
    return [position for position, verdict in enumerate(verdicts) if verdict]


class _Comparison:
    """Each verdict is True, False, or None if DNS leaves it open. It asks for each name once, and for all names that
    may matter, so that their look-ups run at the same time."""

    def __init__(self, resolve: Resolve) -> None:
        self.problems: list[str] = []
        self._resolve = resolve
        self._addresses: dict[str, set[str] | None] = {}

    def of_lists(self, ones: list[Place], others: list[Place]) -> bool | None:
        """Each URL needs its like on the other side. As in etcd, both sides need the same number."""
        if len(ones) != len(others):
            return False
        rows = [[self._of_pair(one, other) for other in others] for one in ones]
        lines = [*itertools.chain(rows, zip(*rows, strict=True))]
        if any(all(verdict is False for verdict in line) for line in lines):
            return False
        return all(map(any, lines)) or None

    def _of_pair(self, one: Place, other: Place) -> bool | None:
        """One common address is enough, because DNS changes their order, and a name may have IPv6 beside IPv4. As in
        etcd, `localhost` equals only itself: it is the default, so beside another host it is a forgotten flag."""
        if (one.scheme, one.port) != (other.scheme, other.port):
            return False
        if not one.port:
            return one == other
        hosts = {normal_host(one.host), normal_host(other.host)}
        if len(hosts) == 1 or hosts & {"localhost", ""}:
            return len(hosts) == 1
        ours, theirs = self._addresses_of(one.host), self._addresses_of(other.host)
        return None if ours is None or theirs is None else bool(ours & theirs)

    def _addresses_of(self, host: str) -> set[str] | None:
        if host not in self._addresses:
            try:
                self._addresses[host] = {*map(normal_host, self._resolve(host))}
            except DnsError as error:
                self._addresses[host] = None
                self.problems.append(str(error))
            except ValueError:  # no look-up will ever find it
                self._addresses[host] = set()
        return self._addresses[host]


def _split(url: str) -> Place:
    scheme, _, rest = url.partition("://")
    try:
        parts = urlsplit(url)
        if parts.scheme in ("http", "https") and parts.port:
            return Place(parts.scheme, host_of(parts), parts.port)
    except ValueError:
        pass
    return Place(scheme, rest, None)
