"""The members of the cluster, and the ids of removed members, which are never used again.

This is replicated state: it changes only when entries are applied, and each snapshot contains it. Ids are computed as
in etcd 3.4 (server/etcdserver/api/membership: NewMember, genID), so all members of a new cluster compute the same ones.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from raft.messages import ConfChange, ConfChangeType


class Member(NamedTuple):
    """A member of the cluster. `name` and `client_urls` are empty until it has started and published them."""

    id: int
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...] = ()
    is_learner: bool = False
    stays_learner: bool = False
    """This learner is promoted only on request. Version 0.1 doesn't know the field."""

    @property
    def has_started(self) -> bool:
        """A member publishes its client URLs only after it has entries on disk."""
        return bool(self.client_urls)


class MembershipError(Exception):
    """The base class of errors for an invalid membership change."""


class MemberNotFound(MembershipError):
    """The cluster has no member with this name or ID."""


class MemberRemoved(MembershipError):
    """The ID belongs to a removed member, and cannot be used again."""


class PeerUrlExists(MembershipError):
    """Another member already uses one of the peer URLs."""


class MemberExists(MembershipError):
    """A member with this name or ID already exists."""


class TooManyLearners(MembershipError):
    """The cluster already has the maximum number of learners."""


def _first_eight_bytes(text: bytes) -> int:
    return int.from_bytes(hashlib.sha1(text, usedforsecurity=False).digest()[:8], "big")


def compute_member_id(peer_urls: Iterable[str], token: str, added_at_seconds: int | None = None) -> int:
    """`added_at_seconds` makes the id different from that of an earlier member with the same URLs."""
    suffix = "" if added_at_seconds is None else str(added_at_seconds)
    return _first_eight_bytes(("".join(sorted(peer_urls)) + token + suffix).encode())


def successor_id(member_id: int) -> int:
    """The ID of the learner that replaces a member after data loss. A retried replacement computes the same ID."""
    return _first_eight_bytes(b"successor of %x" % member_id)


def is_replacement(change: ConfChange, member: Member) -> bool:
    """Whether the change removes a member and adds its successor in one entry (`member_changes/replacements.py`)."""
    return change.type == ConfChangeType.REMOVE and member.id == successor_id(change.node_id)


def compute_cluster_id(member_ids: Iterable[int]) -> int:
    return _first_eight_bytes(b"".join(id_.to_bytes(8, "big") for id_ in sorted(member_ids)))


class Membership:
    """The members after the last applied entry. `version` increases with each change, so that callers can detect
    changes.
    """

    def __init__(self, cluster_id: int, members: Iterable[Member] = (), removed: Iterable[int] = ()) -> None:
        self.version = 0
        self.cluster_id = cluster_id
        self.removed = set(removed)
        self._members = {member.id: member for member in members}

    @classmethod
    def bootstrap(cls, peer_urls_by_name: Mapping[str, tuple[str, ...]], token: str) -> Membership:
        """The first members of a new cluster. Each member computes the same result."""
        members = [Member(compute_member_id(urls, token), name, urls) for name, urls in peer_urls_by_name.items()]
        return cls(compute_cluster_id(member.id for member in members), members)

    @property
    def members(self) -> list[Member]:
        return sorted(self._members.values())

    @property
    def voters(self) -> tuple[int, ...]:
        return tuple(member.id for member in self.members if not member.is_learner)

    def get(self, member_id: int) -> Member | None:
        return self._members.get(member_id)

    def check(self, change: ConfChange, member: Member) -> None:
        """Raises `MembershipError` if the change is not possible now."""
        if change.node_id in self.removed:
            raise MemberRemoved(f"{change.node_id:x}")
        known = change.node_id in self._members
        if change.type in (ConfChangeType.REMOVE, ConfChangeType.UPDATE) and not known:
            raise MemberNotFound(f"{change.node_id:x}")
        if change.type == ConfChangeType.REMOVE:
            return
        is_promotion = known and change.type == ConfChangeType.ADD_VOTER and self._members[change.node_id].is_learner
        if known and change.type != ConfChangeType.UPDATE and not is_promotion:
            raise MemberExists(f"{change.node_id:x}")
        taken = {url for other in self._members.values() if other.id != member.id for url in other.peer_urls}
        if taken.intersection(member.peer_urls):
            raise PeerUrlExists(" ".join(sorted(taken.intersection(member.peer_urls))))

    def check_room(self, max_learners: int | None) -> None:
        """Raises TooManyLearners unless one more member may stay a learner."""
        if max_learners is not None and sum(one.stays_learner for one in self._members.values()) >= max_learners:
            raise TooManyLearners

    def apply(self, change: ConfChange, member: Member) -> None:
        """Applies a change that `check` has accepted."""
        self.version += 1
        if change.type == ConfChangeType.REMOVE:
            self._members.pop(change.node_id, None)
            self.removed.add(change.node_id)
        elif change.type == ConfChangeType.UPDATE:
            old = self._members[change.node_id]
            self._members[change.node_id] = old._replace(peer_urls=member.peer_urls)
        elif self._members.get(change.node_id) is not None:
            self._members[change.node_id] = self._members[change.node_id]._replace(
                is_learner=False, stays_learner=False
            )
        else:
            self._members[change.node_id] = member._replace(is_learner=change.type == ConfChangeType.ADD_LEARNER)

    def publish(self, member_id: int, name: str, client_urls: tuple[str, ...]) -> None:
        """Records the name and client URLs of a member that has started."""
        self.version += 1
        old = self._members.get(member_id)
        if old is not None:
            self._members[member_id] = old._replace(name=name, client_urls=client_urls)

    def pack(self) -> list[Any]:
        return [self.cluster_id, [pack_member(member) for member in self.members], sorted(self.removed)]

    def load(self, packed: list[Any]) -> None:
        """Replaces everything by the result of an earlier `pack`."""
        self.version += 1
        self.cluster_id, members, removed = packed
        self.removed = set(removed)
        self._members = {fields[0]: unpack_member(fields) for fields in members}


def pack_member(member: Member) -> list[Any]:
    """Leaves out `stays_learner` unless it is set, so that version 0.1 can read the result."""
    return list(member) if member.stays_learner else list(member)[:-1]


def unpack_member(fields: list[Any]) -> Member:
    member_id, name, peer_urls, client_urls, *learning = fields
    return Member(member_id, name, tuple(peer_urls), tuple(client_urls), *learning)
