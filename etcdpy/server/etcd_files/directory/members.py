"""Rebuilds etcd's members from its log, and from the v2 store in a `.snap` file or else from the database."""

from __future__ import annotations

import json
from typing import Any, Final

from cluster.members.membership import Member, Membership, MembershipError
from etcdpy.server.etcd_files.bbolt.pages import DamagedFile
from etcdpy.server.etcd_files.directory import messages
from etcdpy.server.etcd_files.directory.v2_store import V2Store
from etcdpy.server.etcd_files.snapshot import buckets
from etcdpy.server.etcd_files.snapshot.file import SnapshotFile
from raft.messages import ConfChange, ConfChangeType

_TYPES: Final = (ConfChangeType.ADD_VOTER, ConfChangeType.REMOVE, ConfChangeType.UPDATE, ConfChangeType.ADD_LEARNER)
"""In the order of etcd's numbers."""


def saved_members(cluster_id: int, store: V2Store) -> Membership:
    members = []
    for member_id in store.children("0", "members"):
        fields: dict[str, Any] = {}
        for text in store.values("0", "members", member_id).values():
            fields |= json.loads(text)
        members.append(_member(int(member_id, 16), fields))
    return Membership(cluster_id, members, (int(name, 16) for name in store.children("0", "removed_members")))


def members_in_database(cluster_id: int, own_id: int, file: SnapshotFile) -> Membership:
    """Raises DamagedFile if it doesn't know the WAL's owner, or one of Raft's voters: then one member of several could
    pass for a whole cluster."""
    members = [_member(int(name, 16), json.loads(text)) for name, text in file.items(buckets.MEMBERS)]
    removed = {int(name, 16) for name, _ in file.items(b"members_removed")}
    voters = dict(json.loads(dict(file.items(buckets.META)).get(b"confState", b"{}"))).get("voters") or ()
    if unknown := {own_id, *voters} - {member.id for member in members} - removed:
        raise DamagedFile(f"the database doesn't know the member {min(unknown):x}")
    return Membership(cluster_id, members, removed)


def change_members(membership: Membership, store: V2Store, data: bytes) -> None:
    """Applies an entry with a `ConfChange`, unless etcd has refused it."""
    found = messages.ConfChange.FromString(data)
    change, fields = ConfChange(_TYPES[found.type], found.member_id), json.loads(found.context or b"{}")
    member = _member(found.member_id, fields)
    if fields.get("isPromote") and membership.get(member.id) is None:
        return
    try:
        membership.check(change, member)
    except MembershipError:
        return
    membership.apply(change, member)
    store.skip_indexes(2 if change.type == ConfChangeType.REMOVE else 1)  # a removal also lists the id as removed


def _member(member_id: int, fields: dict[str, Any]) -> Member:
    """Without client URLs: each member publishes its own at its start."""
    urls = tuple(fields.get("peerURLs") or ())
    return Member(member_id, fields.get("name", ""), urls, is_learner=bool(fields.get("isLearner")))
