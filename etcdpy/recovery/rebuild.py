"""Rebuilds a member from the other members, after its files were damaged or lost.

`cluster/recovery/replacement.py` has the steps. This module changes the membership through the client API, which works
with an administrator's credentials and in every release. If the command is interrupted, the user runs it again: it
removes every member with the old id or the same peer URLs, and adds a new one.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path

from cluster.members.membership import Member, Membership
from cluster.recovery.replacement import Plan, Replacement
from cluster.storage.data_dir import DataDir
from cluster.storage.disk import Disk
from cluster.storage.wal.repair import Metadata
from etcdpy.recovery.members_api import MembersApi
from etcdpy.recovery.ownership import hand_over
from etcdpy.server.etcd_files.directory.files import Layout, is_etcds
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.store.store import Store


class CannotRebuild(Exception):
    """The rebuild was refused, and nothing was changed. The text is one line for the user."""


def refuse_etcd(data_dir: str, wal_dir: str | None, api: MembersApi) -> None:
    """Raises CannotRebuild if the files or the cluster are etcd's. Call it before the directory is opened."""
    if is_etcds(Layout.of(data_dir, wal_dir)):
        raise CannotRebuild(f"{data_dir} has the files of etcd: see docs/run/migration.md for the move to etcdpy")
    if api.is_etcd():
        raise CannotRebuild(
            "the cluster runs etcd, not etcdpy, and can't have members of both: see docs/run/migration.md for the move"
        )


def rebuild(disk: Disk, directory: DataDir, api: MembersApi, name: str | None, tell: Callable[[str], object]) -> Member:
    """Returns the new member, which joins the cluster at its next start.

    `name` identifies the member if its log is lost. `tell` is called with a text after each step. Raises CannotRebuild,
    ApiError, OSError and the storage's errors.
    """
    replacement = Replacement(disk, directory)
    plan = _plan(replacement, directory, api, name, tell)
    replacement.begin(plan)
    for member in api.members().members:
        if member.id == plan.member_id or set(member.peer_urls).intersection(plan.peer_urls):
            api.remove(member.id)
            tell(f"member {member.id:x} {plan.name} removed from the cluster")
    added = api.add(plan.peer_urls, is_learner=plan.stays_learner)
    cluster = api.members()
    members = [member._replace(is_learner=member.id == added.id) for member in cluster.members]
    for place in replacement.finish(added, Membership(cluster.cluster_id, members), StateMachine(Store()).dump()):
        tell(f"old files moved to {place}")
    return added


def give_to_owner(directory: DataDir) -> None:
    """If root has opened the directory, gives the new files to the data directory's owner, which the member runs as."""
    tops = Path(directory.snap_dir).parent, Path(directory.wal_dir)
    hand_over([*map(Path.resolve, tops), Path(directory.lock_path)], Path(directory.path))


def _plan(
    replacement: Replacement, directory: DataDir, api: MembersApi, name: str | None, tell: Callable[[str], object]
) -> Plan:
    cluster = api.members()
    metadata = replacement.old_ids()
    if metadata is not None and metadata.cluster_id != cluster.cluster_id:
        raise CannotRebuild(
            f"{directory.wal_dir} belongs to cluster {metadata.cluster_id:x},"
            f" but the endpoints belong to cluster {cluster.cluster_id:x}"
        )
    begun = replacement.interrupted_plan()
    if begun is not None and (metadata is None or metadata.member_id == begun.member_id):
        return begun
    member = _find(cluster.members, metadata, name)
    learners = api.learners()
    if learners is None:
        tell("the cluster has no v3 gateway to tell whether the member is a learner, so it becomes a voter")
    return Plan(member.id, member.name, member.peer_urls, member.id in (learners or ()))


def _find(members: Sequence[Member], metadata: Metadata | None, name: str | None) -> Member:
    if metadata is not None:
        found = [member for member in members if member.id == metadata.member_id]
        description = f"member {metadata.member_id:x}"
    elif name is not None:
        found = [member for member in members if member.name == name]
        description = f"member named {name}"
    else:
        raise CannotRebuild("the member's log is lost: identify the member with --name")
    if len(found) > 1:
        raise CannotRebuild(f"the cluster has more than one {description}")
    if not found:
        raise CannotRebuild(f"the cluster has no {description}. To bring a removed member back, use `member add`")
    if len(members) == 1:
        raise CannotRebuild("the cluster has no other member to copy the data from")
    return found[0]
