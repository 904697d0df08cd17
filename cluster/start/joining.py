"""Fetches the members of a running cluster from its peer ports, for a member that joins it."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from cluster.members.membership import Membership
from cluster.process.logs import get_logger
from cluster.start.bootstrap import CannotJoin, member_at
from cluster.storage.failures import REBUILD
from cluster.transport.dial import DialError, Dialler
from cluster.transport.handshake import IS_ETCD
from cluster.transport.questions import ask_members, is_etcd
from etcdpy.base.names.resolver import DnsError
from etcdpy.base.names.urls import PATIENCE_SECONDS, QUIET_SECONDS

TIMEOUT_SECONDS = 5.0
RETRY_SECONDS = 0.1
REPLACED_SECONDS = 1.0
"""A member that has run at the same URLs may just have been replaced. The peers get this long to learn it."""

log = get_logger(__name__)


class NoPeerAnswers(Exception):
    """The member could not join, because no peer returned the cluster's member list."""


async def fetch_membership(peer_urls: Sequence[str], own_urls: Sequence[str], dialler: Dialler) -> Membership:
    """Asks until an answer contains a new member with `own_urls`, because the peers may be starting, too, or learn
    about it a little late. After a timeout, it returns the last answer. It waits longer while DNS is the obstacle.
    Raises NoPeerAnswers, and CannotJoin if the peers run etcd."""
    deadline = _Deadline()
    answer: Membership | None = None
    reasons: dict[str, str] = {}
    while not deadline.has_passed():
        for url in peer_urls:
            try:
                answer = await _ask(url, dialler)
                own = member_at(own_urls, answer)
            except DialError as error:
                reasons[url] = str(error)
                if error.is_dns and answer is None:
                    deadline.wait_for_dns(str(error))
            except DnsError as error:
                deadline.wait_for_dns(str(error))
            else:
                if own is not None and not own.has_started:
                    return answer
                if own is not None:
                    deadline.shorten(REPLACED_SECONDS)
        await asyncio.sleep(RETRY_SECONDS)
    if answer is None:
        raise NoPeerAnswers(
            f"cannot fetch the cluster's members from any peer: {'; '.join(reasons.values())}."
            f" If this member has lost its data, start the others and {REBUILD}"
        )
    return answer


async def _ask(url: str, dialler: Dialler) -> Membership:
    answer = await ask_members([url], dialler)
    if await is_etcd(url, dialler):
        raise CannotJoin(f"{url}: {IS_ETCD}")
    return answer


class _Deadline:
    def __init__(self) -> None:
        self._clock = asyncio.get_running_loop().time
        self._began = self._clock()
        self._usual, self._latest = self._began + TIMEOUT_SECONDS, self._began + PATIENCE_SECONDS
        self._has_told = False

    def has_passed(self) -> bool:
        return self._clock() >= min(self._usual, self._latest)

    def shorten(self, seconds: float) -> None:
        self._latest = min(self._latest, self._clock() + seconds)

    def wait_for_dns(self, reason: str) -> None:
        """The usual time begins anew, because no peer could be asked, or its answer could not be judged."""
        self._usual = self._clock() + TIMEOUT_SECONDS
        if not self._has_told and self._clock() - self._began >= QUIET_SECONDS:
            self._has_told = True
            log.warning("waiting for DNS to join the cluster", extra={"fields": {"reason": reason}})
