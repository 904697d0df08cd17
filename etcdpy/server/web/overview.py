"""All members with their figures. The member that serves the page asks the others. So the browser needs only one of
them, and no certificate for the peer ports."""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from cluster.members.membership import Member
from cluster.transport.dial import Ask, DialError
from etcdpy.server.cluster_service import ClusterService
from etcdpy.server.web import figures
from etcdpy.server.web.figures import Figures

ANSWER_SECONDS: Final = 1.5
"""A member that needs longer is shown as down. To find out whether it is healthy, it may need a second."""

FRESH_SECONDS: Final = 0.5
"""The answers are reused for this time, so that ten open pages cause no more questions than one."""


class Heard(NamedTuple):
    """A member's answer. `figures` is None if it has not answered, and empty if it has an older version."""

    member: Member
    figures: Mapping[str, Any] | None


class Overview:
    """`own` are the figures of this member."""

    def __init__(self, cluster: ClusterService, own: Figures, ask: Ask) -> None:
        self._cluster = cluster
        self.own = own
        self._ask = ask
        self._asked_at = 0.0
        self._answers: asyncio.Task[list[Heard]] | None = None

    async def members(self) -> list[Mapping[str, Any]]:
        if self._answers is None or (self._answers.done() and time.monotonic() > self._asked_at + FRESH_SECONDS):
            self._asked_at = time.monotonic()
            self._answers = asyncio.create_task(self._ask_all())
        return describe(await asyncio.shield(self._answers), self._cluster.node.status.lead)

    async def _ask_all(self) -> list[Heard]:
        members = sorted(self._cluster.members, key=lambda member: (member.name, member.id))
        return list(map(Heard, members, await asyncio.gather(*map(self._figures_of, members))))

    async def _figures_of(self, member: Member) -> Mapping[str, Any] | None:
        if member.id == self._cluster.node.status.member_id:
            return await self.own.now()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(ANSWER_SECONDS):
                for url in member.peer_urls:
                    with contextlib.suppress(DialError):
                        return await self._figures_at(url)
        return None

    async def _figures_at(self, url: str) -> Mapping[str, Any]:
        """Raises DialError."""
        try:
            answer: Mapping[str, Any] = json.loads((await self._ask(url, figures.PATH)).body)
        except DialError as error:
            if error.status == 404:
                return {}
            raise
        return answer


def describe(answers: Sequence[Heard], lead: int) -> list[Mapping[str, Any]]:
    """For each member its name, role, lag and figures. `lead` is the id of the leader that this member knows, or 0.

    A leader that has lost the others doesn't know it at once. So the one with the highest term counts."""
    claims = [(heard.figures["term"], heard.member.id) for heard in answers if heard.figures and heard.figures["leads"]]
    leader = max(claims, default=(0, lead))[1]
    lags: Mapping[str, int] = next(
        (heard.figures["lags"] for heard in answers if heard.figures and heard.member.id == leader), {}
    )
    return [
        {
            "id": f"{member.id:x}",
            "name": member.name or f"{member.id:x}",
            "role": _role(member, known, leader),
            "isLearner": member.is_learner,
            "healthy": known is not None,
            "urls": member.client_urls,
            "lag": lags.get(f"{member.id:x}", 0),
            **(known or {}),
        }
        for member, known in answers
    ]


def without_figures(member: Mapping[str, Any]) -> Mapping[str, Any]:
    """Only what `describe` says of a member itself."""
    return {name: member[name] for name in ("id", "name", "role", "isLearner", "healthy", "urls")}


def _role(member: Member, known: Mapping[str, Any] | None, leader: int) -> str:
    if known is None:
        return "down"
    if member.id == leader:
        return "leader"
    return "learner" if member.is_learner else "follower"
