"""Decides which of the members' advertised URLs the client may use.

Behind a mapped port, an advertised URL can lead to another store, and stores with the same flags have the same ids. So
a member is never reached at another URL than the one that the user gave for it. And URLs such as `localhost` count only
if they mean the same to the client as to the members."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from etcdpy.base.names.spelling import normal_host
from etcdpy.client.endpoints import Endpoint, Endpoints
from etcdpy.client.flow import Exchange, Flow
from etcdpy.client.http import Answer, ConnectionFailed, Request

_LOCAL_HOST: Final = re.compile(r"(.+\.)?localhost(\.localdomain)?\.?|(::ffff:)?127(\.\d+){3}|0\.0\.0\.0|[0:]+:1?")
_LOCALHOST: Final = ("localhost", "127.0.0.1", "0.0.0.0")
_START_TIME: Final = re.compile(r"^process_start_time_seconds (\S+)$", re.MULTILINE)
_METRICS: Final = Request("GET", "/metrics", anonymous=True)
_OWN_STATS: Final = Request("GET", "/v2/stats/self")


class Discovery:
    def __init__(self, endpoints: Endpoints) -> None:
        self._endpoints = endpoints
        self._shares_localhost = False
        self._is_mapped = False
        """The last given URL that was asked is not one that its member advertises."""

    def learn(self, asked: Endpoint, own: str | None, urls: Mapping[str, Iterable[str]], seconds: float) -> Flow[None]:
        """`urls` has those of each member's id. `own` is the id of the asked member, if its response has it."""
        members = {member: valid_endpoints(advertised) for member, advertised in urls.items()}
        given = self._endpoints.given
        for one in given:
            if one.member not in members:
                one.member = next((member for member in members if is_among(one, members[member])), "")
        if not asked.learned:
            asked.member = own or asked.member or (yield from _identify(asked, [*members], seconds))
            # A server of v3 that doesn't list itself shows no mapping.
            self._is_mapped = not is_among(asked, members.get(asked.member, [asked] if own else []))
        taken = [url for one in given for url in members.get(one.member, ())]
        others = [url for advertised in members.values() for url in advertised if not is_among(url, taken)]
        if self._is_mapped and len(given) >= len(members):  # the other given URLs are those of the other members
            others = []
        if not asked.learned and not self._shares_localhost and any(map(is_local, others)):
            self._shares_localhost = (is_local(asked) and not self._is_mapped) or (
                yield from self._is_on_localhost(asked, members.get(asked.member, []), seconds)
            )
        self._endpoints.learn(one.url for one in others if self._shares_localhost or not is_local(one))

    def _is_on_localhost(self, asked: Endpoint, advertised: list[Endpoint], seconds: float) -> Flow[bool]:
        """Whether a local URL of the asked member leads to the very same process."""
        for one in advertised:
            if is_local(one) and one.is_tls == self._endpoints.have_tls:
                started = yield from _start_time(one, seconds / 2)
                return bool(started) and started == (yield from _start_time(asked, seconds / 2))
        return False


def valid_endpoints(urls: Iterable[str]) -> list[Endpoint]:
    found = []
    for url in urls:
        with suppress(ValueError):
            found.append(Endpoint(url))
    return found


def is_local(endpoint: Endpoint) -> bool:
    return bool(endpoint.path or _LOCAL_HOST.fullmatch(endpoint.host))


def is_among(endpoint: Endpoint, others: list[Endpoint]) -> bool:
    """By the text alone: behind a mapped port, an equal address would prove nothing."""
    host = normal_host(endpoint.host)
    hosts, place = _LOCALHOST if host in _LOCALHOST else (host,), (endpoint.port, endpoint.path)
    return any(normal_host(one.host) in hosts and (one.port, one.path) == place for one in others)


def _identify(endpoint: Endpoint, members: list[str], seconds: float) -> Flow[str]:
    """The member's id by the v2 API, or ""."""
    if len(members) <= 1:
        return "".join(members)
    stats = (yield from _get(endpoint, _OWN_STATS, seconds / 2)).json()
    return str(stats.get("id", "")) if isinstance(stats, dict) else ""


def _start_time(endpoint: Endpoint, seconds: float) -> Flow[str]:
    found = _START_TIME.search((yield from _get(endpoint, _METRICS, seconds)).text())
    return found[1] if found else ""


def _get(endpoint: Endpoint, request: Request, seconds: float) -> Flow[Answer]:
    """The answer is empty after a failure."""
    try:
        answer: Answer = yield Exchange(endpoint, request, seconds, seconds, seconds)
    except ConnectionFailed:
        return Answer()
    return answer
