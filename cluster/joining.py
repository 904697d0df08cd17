"""Fetches the members of a running cluster from its peer ports, for a member that joins it."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from cluster.bootstrap import CannotJoin
from cluster.members.membership import Membership
from cluster.storage.failures import REBUILD
from cluster.transport.dial import DialError, Dialler
from cluster.transport.handshake import IS_ETCD
from cluster.transport.questions import ask_members, is_etcd

TIMEOUT_SECONDS = 5.0
RETRY_SECONDS = 0.1
REPLACED_SECONDS = 1.0
"""A member that has run at the same URLs may just have been replaced. The peers get this long to learn it."""


class NoPeerAnswers(Exception):
    """No peer returned its members."""


async def fetch_membership(peer_urls: Sequence[str], own_urls: Sequence[str], dialler: Dialler) -> Membership:
    """Asks until an answer contains a new member with `own_urls`, because the peers may be starting, too, or learn
    about it a little late. After a timeout, it returns the last answer. Raises NoPeerAnswers, and CannotJoin if
    the peers run etcd."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + TIMEOUT_SECONDS
    answer: Membership | None = None
    reasons: dict[str, str] = {}
    while loop.time() < deadline:
        for url in peer_urls:
            try:
                answer = await ask_members([url], dialler)
            except DialError as error:
                reasons[url] = str(error)
                continue
            if await is_etcd(url, dialler):
                raise CannotJoin(f"{url}: {IS_ETCD}")
            for member in answer.members:
                if sorted(member.peer_urls) == sorted(own_urls):
                    if not member.has_started:
                        return answer
                    deadline = min(deadline, loop.time() + REPLACED_SECONDS)
        await asyncio.sleep(RETRY_SECONDS)
    if answer is None:
        raise NoPeerAnswers(
            f"cannot fetch the cluster's members from any peer: {'; '.join(reasons.values())}."
            f" If this member has lost its data, start the others and {REBUILD}"
        )
    return answer
