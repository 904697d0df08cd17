"""Calls an unknown caller back before its word about this member's data counts.

An emptied founder knows only the first members, so a member that joined later is a stranger to it. A request proves
nothing: the ids in it are public. So this member asks for the members at the URLs that the caller states. If members
use certificates, both the caller and the server there must have one for that host.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from cluster.members.membership import Member, Membership
from cluster.process.logs import get_logger
from cluster.tls.certificate import Certificate
from cluster.transport.dial import Dialler
from cluster.transport.introduction import DataCheck, Introduction

MAX_OPEN: Final = 16
"""The limit for open questions. There is at most one for each address, and a refused member calls again."""

log = get_logger(__name__)


class Strangers:
    def __init__(
        self, dialler: Dialler, ask_members: Callable[[Member, Callable[[Membership | None], None]], None]
    ) -> None:
        self._dialler = dialler
        self._ask_members = ask_members
        self._open: set[str] = set()
        self._has_warned = False

    def hear(
        self, check: DataCheck, caller: Member, theirs: Introduction, certificate: Certificate | None, remote: str
    ) -> None:
        """Returns immediately. `caller` has the id and the URLs that the request states."""
        if not check.is_doubted_by(theirs) or remote in self._open or len(self._open) >= MAX_OPEN:
            return
        self._open.add(remote)
        is_verified = False
        if self._dialler.uses_certificates and certificate:
            caller, is_verified = caller._replace(peer_urls=self._trusted(caller.peer_urls, certificate, remote)), True
        is_member = partial(check.hear_stranger, caller.id, theirs, is_verified=is_verified)
        self._ask_members(caller, partial(self._answered, is_member, caller.id, remote))

    def _trusted(self, urls: Sequence[str], certificate: Certificate, remote: str) -> tuple[str, ...]:
        secure = (url for url in urls if url.startswith(("https:", "unixs:")))
        return tuple(url for url in secure if self._dialler.identifies(certificate, [url], remote))

    def _answered(
        self, is_member: Callable[[Membership], bool], peer: int, remote: str, membership: Membership | None
    ) -> None:
        self._open.discard(remote)
        if (membership is None or not is_member(membership)) and not self._has_warned:
            self._has_warned = True
            log.warning(
                "claim of lost data ignored: the caller is not a member of this cluster, or is unreachable",
                extra={"fields": {"remote": remote, "peer": f"{peer:x}"}},
            )
