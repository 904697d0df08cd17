"""Chooses the member for the next request, from the URLs and their earlier failures. It uses no sockets and no
clock."""

from __future__ import annotations

import random
import re
from collections.abc import Collection, Iterable
from functools import partial
from math import inf
from typing import Final
from urllib.parse import urlsplit

from etcdpy.base.names.spelling import certified_host, host_of

DEFAULT_PORTS: Final = {"http": 80, "https": 443}
UNIX_URL: Final = re.compile(r"(?P<scheme>unixs?):(?://(?P<path>[^\0]+)|(?P<short>(?!//|\d+$)[^\0]+))")
FIRST_BACKOFF_SECONDS: Final = 0.1
LONGEST_BACKOFF_SECONDS: Final = 1.0
YOUNG_SECONDS: Final = 1.0
"""A younger connection survives a failure of its URL. Otherwise, each retry during an election would open one."""

jitter: Final = partial(random.SystemRandom().uniform, 0.5, 1.0)
"""The workers of uWSGI would all get the same numbers from `random` itself."""


class Endpoint:
    """One client URL. A `learned` one comes from the cluster's list of members, not from the caller. It becomes
    `trusted` only when a response has proved that it leads to the same cluster.

    `path` is the file of a Unix socket, or "". As in etcd, `unix://localhost:2379` is a file in the working
    directory."""

    def __init__(self, url: str, *, learned: bool = False) -> None:
        """Raises ValueError if this can't be the URL of a member."""
        if unix := UNIX_URL.fullmatch(url):
            self.path: str = unix["path"] or unix["short"]
            self.host, self.port = self.path.rpartition("/")[2].rsplit(":", 1)[0].strip("[]"), 0
            self.url = f"{unix['scheme']}://{self.path}"
            self.name = "localhost"
        else:
            self.path = ""
            self.url, self.host, self.port = _parse(url)
            self.name = self.url.partition("://")[2]
        self.is_tls = self.url.startswith(("https:", "unixs:"))
        self.learned = learned
        self.trusted = not learned
        self.has_answered = False
        self.member = ""
        """The id of the member that was last seen behind a given URL."""
        self.served_at = self._avoided_at = -inf
        self.failed_at = 0.0
        """0 if it has served a request since."""
        self.failures = 0
        """The attempts in a row that got no response."""
        self._tried_at = self._backoff = 0.0
        self.address = ""
        """Which of its name's addresses has accepted the last connection."""
        self.failed_addresses: list[str] = []
        """The latest failure is the last."""

    @property
    def tls_names(self) -> tuple[str, ...]:
        """The member's certificate must have one of these. For a socket, etcd's clients expect the name of its file."""
        if not self.path:
            return (certified_host(self.host),)
        return (self.host, "localhost") if self.host != "localhost" else (self.host,)

    @property
    def other_scheme(self) -> str:
        """The scheme of the same address with TLS if this one has none, and the reverse."""
        scheme = self.url.partition(":")[0]
        return scheme[:-1] if self.is_tls else f"{scheme}s"

    def is_due(self, now: float, patience: float) -> bool:
        """Whether the backoff is over, or has lasted for `patience` seconds."""
        return not self.failures or now >= self._tried_at + min(self._backoff, patience)

    def claim(self, now: float) -> None:
        """One caller tries it. For the others, the backoff lasts until there is a result."""
        self._tried_at, self._backoff = now, inf

    def avoid(self, now: float) -> None:
        """Other members come first. A learned URL must prove again that it leads to the cluster."""
        self.trusted = not self.learned
        self.failed_at = self._avoided_at = now

    def has_failed_since(self, opened_at: float) -> bool:
        """Then that connection gets no more requests: a load balancer may lead a new one to a healthy member."""
        return self._avoided_at > opened_at + YOUNG_SECONDS

    def failed(self, now: float) -> None:
        """It is avoided, and its backoff doubles. Calls that fail together count once."""
        self.avoid(now)
        if not self.failures or self._backoff == inf:
            self._backoff = min(FIRST_BACKOFF_SECONDS * 2 ** min(self.failures, 10), LONGEST_BACKOFF_SECONDS) * jitter()
            self._tried_at = now
            self.failures += 1
            self.failed_addresses = [*(one for one in self.failed_addresses[-32:] if one != self.address), self.address]

    def answered(self) -> None:
        self.has_answered = True
        self.failures = 0
        self.failed_at = 0.0


def _parse(url: str) -> tuple[str, str, int]:
    """The URL without a slash at its end, its host and its port."""
    try:
        parts = urlsplit(url)
        default_port = DEFAULT_PORTS[parts.scheme]
        if parts.hostname and "@" not in parts.netloc and parts.path in ("", "/"):
            return f"{parts.scheme}://{parts.netloc}", host_of(parts), parts.port or default_port
    except (ValueError, KeyError):
        pass
    raise ValueError(f"endpoint {url!r}: expected a URL such as https://127.0.0.1:2379")


def split_urls(text: str) -> list[str]:
    """The URLs in a list with commas. Spaces around them and empty items don't count."""
    return [url for item in text.split(",") if (url := item.strip())]


def with_schemes(text: str, *, has_tls: bool) -> list[str]:
    """Like `split_urls`, but also accept HOST:PORT, as `etcdctl` does."""
    scheme = "https" if has_tls else "http"
    return [url if "://" in url or UNIX_URL.fullmatch(url) else f"{scheme}://{url}" for url in split_urls(text)]


class Endpoints:
    """All known client URLs: those of the caller, which always stay, and those in the cluster's list of members."""

    def __init__(self, urls: str | Iterable[str]) -> None:
        """Raises ValueError if there are no URLs, or for an invalid one."""
        texts = split_urls(urls) if isinstance(urls, str) else urls
        self.given = [Endpoint(text.strip()) for text in texts]
        if not self.given:
            raise ValueError("endpoints: at least one URL is needed")
        random.shuffle(self.given)  # distributes clients with the same list over the members
        self._learned: list[Endpoint] = []
        self.current = self.given[0]

    @property
    def have_tls(self) -> bool:
        """Whether any URL of the caller uses TLS."""
        return any(one.is_tls for one in self.given)

    @property
    def known(self) -> list[Endpoint]:
        return self.given + self._learned

    @property
    def hosts(self) -> list[str]:
        """Of all known URLs. A Unix socket is on this host."""
        return ["127.0.0.1" if one.path else one.host for one in self.known]

    def choose(self, excluded: Collection[Endpoint] = ()) -> Endpoint | None:
        """Returns the member that answered last, unless it has failed since. Then it returns the one whose last failure
        is the longest ago."""
        if not self.current.failed_at and self.current not in excluded:
            return self.current
        left = [one for one in self.known if one not in excluded]
        return min(left, key=lambda one: (one.failed_at, one.learned), default=None)

    def answered(self, endpoint: Endpoint) -> None:
        endpoint.answered()
        self.current = endpoint

    def learn(self, urls: Iterable[str]) -> None:
        """Replaces the learned URLs. If the caller uses TLS, URLs without TLS are ignored, so that an attacker can't
        switch it off. If the caller doesn't, URLs with TLS are ignored, because the client knows no authority.
        Unix sockets count only if the caller uses one, too: others are on another machine."""
        is_local = any(one.path for one in self.given)
        known = {one.url: one for one in self._learned}
        given = {one.url for one in self.given}
        learned = {}
        for url in urls:
            try:
                endpoint = Endpoint(url, learned=True)
            except ValueError:
                continue  # members may advertise invalid URLs
            if endpoint.url not in given and endpoint.is_tls == self.have_tls and (is_local or not endpoint.path):
                learned[endpoint.url] = known.get(endpoint.url, endpoint)
        self._learned = list(learned.values())
        if self.current not in self.known:
            self.current = self.given[0]

    def replace(self, urls: Collection[str]) -> None:
        """Replaces the given URLs by at least one other, for a caller that follows the members itself."""
        known = {one.url: one for one in self.given}
        self.given = [known.get(url) or Endpoint(url) for url in urls]
        random.shuffle(self.given)
        if self.current not in self.known:
            self.current = self.given[0]

    def forget(self, endpoint: Endpoint) -> None:
        """Removes a learned URL that leads to another cluster."""
        self.learn([one.url for one in self._learned if one is not endpoint])
