"""Checks unknown peers: asks the known members whether a peer belongs to the cluster.

A member that was down does not know the members that joined during that time. A valid certificate proves a peer's host,
but not that it is a member. So this member asks the members that it knows. If one of them confirms the peer, its next
connection is accepted.

If members use no certificates, and this member can't reach a majority, it accepts the unknown peer: all others may have
been replaced while it was down. An attacker gains nothing by this, because without certificates it could pretend to be
a known member.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from cluster.members.membership import Membership
from cluster.members.peers import PeersPort
from cluster.process.logs import get_logger
from raft.quorum import majority

PAUSE_SECONDS = 0.2
"""The pause after an unconfirmed peer, which limits the number of questions to other members."""

log = get_logger(__name__)


class _Check:
    """One check: the questions that are open, and how many members have answered."""

    def __init__(self, peer: int, stated_urls: Sequence[str], asked: int) -> None:
        self.peer = peer
        self.stated_urls = stated_urls
        self.asked = self.open = asked
        self.answered = 0


class UnknownPeers:
    """Checks one peer at a time."""

    def __init__(
        self, own_id: int, membership: Membership, transport: PeersPort, monotonic: Callable[[], float]
    ) -> None:
        self._own_id = own_id
        self._membership = membership
        self._transport = transport
        self._monotonic = monotonic
        self._running: _Check | None = None
        self._not_before = 0.0

    def check(self, peer: int, stated_urls: Sequence[str]) -> None:
        """Begins to check a peer, and returns immediately. Ignored while another check is running, because a refused
        peer connects again. `stated_urls` are the URLs that the peer states."""
        if self._running is not None or self._monotonic() < self._not_before:
            return
        others = [member for member in self._membership.members if member.id != self._own_id]
        if others:
            self._running = check = _Check(peer, stated_urls, len(others))
            for member in others:
                self._transport.ask_members(member, partial(self._answered, check))

    def _answered(self, check: _Check, membership: Membership | None) -> None:
        if check is not self._running:  # another member has confirmed the peer
            return
        check.open -= 1
        member = None
        if membership is not None and membership.cluster_id == self._membership.cluster_id:
            check.answered += 1
            member = membership.get(check.peer)
        reached_majority = check.answered + 1 >= majority(check.asked + 1)  # this member counts, too
        if member is not None:
            self._accept(check.peer, member.peer_urls, "unknown peer accepted: another member knows it")
        elif check.open:
            return
        elif not self._transport.uses_certificates and not reached_majority:
            self._accept(check.peer, check.stated_urls, "unknown peer accepted: too few members reachable to verify it")
        else:
            self._running = None
            self._not_before = self._monotonic() + PAUSE_SECONDS

    def _accept(self, peer: int, urls: Sequence[str], message: str) -> None:
        self._running = None
        log.info(message, extra={"fields": {"peer": f"{peer:x}"}})
        self._transport.add_peer(peer, urls)
