"""Applies committed entries in order: commands to the state machine, and membership changes to the membership.

It also keeps the applied index. All members apply the same entries with this code, so it must use only the entry and
the state: no clocks, no random numbers, and no information about the leader. The results go to `proposals`. A request
waits for them only on the member that proposed the entry.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, Protocol

from cluster.codec import Kind, pack_value, prefix_of, unpack_payload, unpack_value
from cluster.members.cluster_version import FIRST, ClusterVersion, Version
from cluster.members.membership import Member, Membership, MembershipError, unpack_member
from cluster.proposals import Proposals
from cluster.state_machine import Position, StateMachine, UnknownCommand
from raft import confchange
from raft.errors import ConfChangeRefused
from raft.messages import ConfChange, ConfChangeType, ConfState, Entry, EntryType, Snapshot

_KINDS: Final = frozenset(int(kind) for kind in Kind)


class SavedState(Protocol):
    """An open snapshot."""

    @property
    def header(self) -> bytes:
        """The result of `Applier.header`."""

    def pieces(self) -> Iterable[bytes]:
        """The pieces from the state machine's `dump`."""


def is_readable(entry: Entry, accepts: Callable[[int, Any], bool] | None = None) -> bool:
    """Whether an `Applier` can decode the entry. In the log, any other entry would stop all members, at every start.
    `accepts` judges the content: it gets the kind and the body of a NORMAL entry."""
    try:
        if entry.type == EntryType.CONF_CHANGE:
            change, _, member = decode_conf_change(entry.data)
            return change.node_id == member.id
        kind, _, body = _decode_proposal(entry.data)
    except (ValueError, TypeError, AttributeError, ConfChangeRefused):
        return False
    return kind in _KINDS and (accepts is None or accepts(kind, body))


def _decode_proposal(data: bytes) -> tuple[int, int, Any]:
    """The kind, the proposal's id, and the body: a list of commands, a `Member`, or the text of a version."""
    kind, proposal_id, body = unpack_payload(data)
    if kind == Kind.COMMANDS:
        if not isinstance(body, list):
            raise TypeError("commands must be a list")
    elif kind == Kind.ATTRIBUTES:
        member_id, name, client_urls = body
        body = _checked(Member(member_id, name, (), tuple(client_urls)))
    elif kind == Kind.VERSION:
        Version.parse(body)
    return kind, proposal_id, body


def decode_conf_change(data: bytes) -> tuple[ConfChange, int, Member]:
    """The change, the proposal's id, and the member."""
    change = confchange.decode(data)
    proposal_id, fields = unpack_value(change.context)
    if not isinstance(proposal_id, int):
        raise TypeError("the id of a proposal must be a number")
    return change, proposal_id, _checked(unpack_member(fields))


def _checked(member: Member) -> Member:
    texts = (member.name, *member.peer_urls, *member.client_urls)
    if type(member.id) is not int or set(map(type, texts)) != {str}:
        raise TypeError("the id of a member must be a number, and its name and URLs must be texts")
    return member


class Applier:
    """The applied index always matches the state. `applied_commands` and `applied_bytes` count from the start of this
    process."""

    def __init__(
        self,
        state_machine: StateMachine,
        membership: Membership,
        proposals: Proposals,
        configure: Callable[[ConfChange | None], ConfState],
        read_snapshot: Callable[[Snapshot], SavedState],
        version: ClusterVersion,
    ) -> None:
        self.applied_index = 0
        self.applied_term = 0
        self.applied_commands = 0
        self.applied_bytes = 0
        self.stamp_ns = 0
        self._state_machine = state_machine
        self._membership = membership
        self._proposals = proposals
        self._configure = configure
        self._read_snapshot = read_snapshot
        self._version = version

    def apply(self, committed_entries: Sequence[Entry]) -> None:
        """Applies the next entries after `applied_index`. Raises only ProgramTooOld, at an entry of a newer program."""
        for entry in committed_entries:
            if entry.type == EntryType.CONF_CHANGE:
                self._apply_conf_change(entry)
            elif entry.data:
                self._apply_proposal(entry)
            self.applied_bytes += len(entry.data)
            self.applied_index, self.applied_term = entry.index, entry.term

    def _apply_proposal(self, entry: Entry) -> None:
        self.stamp_ns = max(self.stamp_ns, prefix_of(entry.data))
        kind, proposal_id, body = _decode_proposal(entry.data)
        position = Position(entry.index, entry.term, self.stamp_ns)
        results: Sequence[Any] = [None]
        if kind == Kind.COMMANDS:
            try:
                results = self._state_machine.apply(body, position)
            except UnknownCommand as unknown:
                raise self._version.explain(unknown) from None
            self.applied_commands += len(body)
        elif kind == Kind.ATTRIBUTES:
            self._membership.publish(body.id, body.name, body.client_urls)
            self._state_machine.membership_changed(position)
        elif kind == Kind.VERSION:
            self._version.change(body)
        else:
            raise self._version.explain(UnknownCommand(f"unknown entry {kind}"))
        self._proposals.answer(proposal_id, results)

    def _apply_conf_change(self, entry: Entry) -> None:
        change, proposal_id, member = decode_conf_change(entry.data)
        result = self._change_membership(change, member, entry)
        self._configure(change if result is None else None)
        self._proposals.answer(proposal_id, [result])

    def _change_membership(self, change: ConfChange, member: Member, entry: Entry) -> MembershipError | None:
        try:
            self._membership.check(change, member)
        except MembershipError as refusal:  # a conflict between two simultaneous changes; all members refuse the second
            return refusal
        is_promotion = change.type == ConfChangeType.ADD_VOTER and self._membership.get(change.node_id) is not None
        self._membership.apply(change, member)
        if not is_promotion:  # in etcd, a new member votes immediately, so there are no promotions
            self._state_machine.membership_changed(Position(entry.index, entry.term, self.stamp_ns))
        return None

    def header(self) -> bytes:
        """The content of a snapshot besides the state of the state machine."""
        version = [] if self._version.current == FIRST else [str(self._version.current)]
        return pack_value([self._membership.pack(), self.stamp_ns, *version])

    def restore(self, snapshot: Snapshot | None) -> None:
        """Replaces the whole state by the snapshot. The snapshot may contain waiting proposals, so their results are
        unknown. Raises ProgramTooOld."""
        if snapshot is None:
            return
        saved = self._read_snapshot(snapshot)
        membership, self.stamp_ns, *version = unpack_value(saved.header)
        self._version.change(version[0] if version else str(FIRST))
        self._membership.load(membership)
        self._state_machine.load(saved.pieces())
        self.applied_index, self.applied_term = snapshot.index, snapshot.term
        self._proposals.never_repeat_waiting()
