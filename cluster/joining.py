"""Fetches the members of a running cluster from its peer ports, for a member that joins it."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from cluster.members.membership import Membership
from cluster.transport.dial import DialError, Dialler
from cluster.transport.questions import ask_members

TIMEOUT_SECONDS = 5.0
RETRY_SECONDS = 0.1


class NoPeerAnswers(Exception):
    """No peer returned its members."""


async def fetch_membership(peer_urls: Sequence[str], own_urls: Sequence[str], dialler: Dialler) -> Membership:
    """Asks until an answer contains the member with `own_urls`, because the peers may be starting, too, or learn about
    a new member a little late. After a timeout, it returns the last answer. Raises NoPeerAnswers."""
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
            if any(sorted(member.peer_urls) == sorted(own_urls) for member in answer.members):
                return answer
        await asyncio.sleep(RETRY_SECONDS)
    if answer is None:
        raise NoPeerAnswers("cannot fetch the cluster's members from any peer: " + "; ".join(reasons.values()))
    return answer
