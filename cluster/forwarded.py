"""Checks the proposals that followers forward, before they enter the leader's log.

An entry that a member can't apply would stop every member, at every startup. So the leader drops malformed proposals,
and commands that are newer than the cluster version. It also drops those of another term (see `proposals`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from cluster.applier import Applier, decode_conf_change, is_readable
from cluster.clock import ClusterClock
from cluster.codec import Kind, pack_value, prefix_of, with_other_prefix
from cluster.errors import LearnerNotReady
from cluster.members.cluster_version import Version
from cluster.process.logs import get_logger
from cluster.proposals import Proposals
from cluster.ready import TransportPort
from raft.errors import InvalidMessage, ProposalDropped
from raft.messages import ConfChange, EntryType, Message, MessageType
from raft.rawnode import RawNode

log = get_logger(__name__)


class ForwardedProposals:
    def __init__(
        self,
        raw: RawNode,
        applier: Applier,
        proposals: Proposals,
        clock: ClusterClock,
        transport: TransportPort,
        is_early_promotion: Callable[[ConfChange], bool],
    ) -> None:
        self._raw = raw
        self._applier = applier
        self._proposals = proposals
        self._clock = clock
        self._transport = transport
        self._is_early_promotion = is_early_promotion
        self._has_slow_command = False

    def propose(self, message: Message) -> bool:
        """Propose a follower's entries with the leader's time. Returns whether they contain a slow command."""
        self._has_slow_command = False
        for entry in message.entries:
            if not is_readable(entry, self._can_apply):
                log.warning("malformed proposal from a peer dropped", extra={"fields": {"from": f"{message.sender:x}"}})
                continue
            if entry.type == EntryType.NORMAL:
                if prefix_of(entry.data) != self._raw.term:
                    continue
                entry = entry._replace(data=with_other_prefix(self._clock.stamp_ns(), entry.data))
            elif self._refuses_promotion(message.sender, entry.data):
                continue
            try:
                self._raw.step(Message(MessageType.PROP, self._raw.id, message.sender, entries=(entry,)))
            except (ProposalDropped, InvalidMessage):
                log.debug("forwarded proposal dropped")
        return self._has_slow_command

    def _can_apply(self, kind: int, body: Any) -> bool:
        version = self._applier.version
        if kind == Kind.COMMANDS:
            can_apply = version.can_apply(body, is_current=self._applier.applied_term == self._raw.term)
            if can_apply and self._proposals.has_slow_command(body):
                self._has_slow_command = True
            return can_apply
        return kind != Kind.VERSION or Version.parse(body) <= version.own

    def _refuses_promotion(self, proposer: int, conf_change: bytes) -> bool:
        """If so, tells the proposer, with a PROP message that has `reject` and the proposal's id."""
        change, proposal_id, _, _ = decode_conf_change(conf_change)
        if not self._is_early_promotion(change):
            return False
        refusal = Message(MessageType.PROP, proposer, self._raw.id, self._raw.term, reject=True)
        self._transport.send([refusal._replace(context=pack_value(proposal_id))])
        return True

    def handle_refusal(self, message: Message) -> None:
        """On the proposer, fail the promotion that the leader has refused."""
        if message.term == self._raw.term and message.sender == self._raw.lead:
            self._proposals.refuse_change(message.context, LearnerNotReady())
