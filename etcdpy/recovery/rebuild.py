"""Rebuilds a member from the other members, after its files were damaged or lost.

The member gets a new id. Its votes and acknowledgements may be lost with its files. A member that forgot them under the
same id could make the cluster lose acknowledged writes. So the old id is removed from the cluster, and the member joins
again under a new id, with an empty log. Its old files are kept.

Each step is durable before the next one begins, and a plan is on disk before the first. If the command is interrupted,
the user runs it again: it removes every member with the old id or the same peer URLs, and adds a new one.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from cluster.members.membership import Member, Membership
from cluster.start.bootstrap import InitialCluster, create_joining_member
from cluster.storage.data_dir import DataDir
from cluster.storage.directory_file import read_loss
from cluster.storage.disk import Disk, opened, replace_file
from cluster.storage.wal.identity import read_metadata
from cluster.storage.wal.repair import Metadata
from etcdpy.recovery.members_api import MembersApi
from etcdpy.recovery.ownership import hand_over
from etcdpy.server.etcd_files.directory.files import Layout, is_etcds
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v2.store.store import Store

_PLAN = "rebuild.json"


class CannotRebuild(Exception):
    """The rebuild was refused, and nothing was changed. The text is one line for the user."""


class Plan(NamedTuple):
    """The member to rebuild. `member_id` is its old id."""

    member_id: int
    name: str
    peer_urls: tuple[str, ...]
    stays_learner: bool = False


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
    plan = _plan(disk, directory, api, name, tell)
    fields = {**plan._asdict(), "member_id": f"{plan.member_id:x}"}
    replace_file(disk, _plan_path(directory), json.dumps(fields).encode())
    for member in api.members().members:
        if member.id == plan.member_id or set(member.peer_urls).intersection(plan.peer_urls):
            api.remove(member.id)
            tell(f"member {member.id:x} {plan.name} removed from the cluster")
    for place in directory.set_aside():
        tell(f"old files moved to {place}")
    added = api.add(plan.peer_urls, is_learner=plan.stays_learner)
    cluster = api.members()
    members = [member._replace(is_learner=member.id == added.id) for member in cluster.members]
    initial = InitialCluster(plan.name, {plan.name: plan.peer_urls}, "")
    create_joining_member(
        disk, directory, initial, Membership(cluster.cluster_id, members), StateMachine(Store()).dump()
    )
    disk.unlink(_plan_path(directory))
    disk.fsync_dir(directory.path)
    return added


def give_to_owner(directory: DataDir) -> None:
    """If root has opened the directory, gives the new files to the data directory's owner, which the member runs as."""
    tops = Path(directory.snap_dir).parent, Path(directory.wal_dir)
    hand_over([*map(Path.resolve, tops), Path(directory.lock_path)], Path(directory.path))


def _plan(disk: Disk, directory: DataDir, api: MembersApi, name: str | None, tell: Callable[[str], object]) -> Plan:
    cluster = api.members()
    loss = read_loss(disk, directory.snap_dir)  # an emptied member may have computed wrong ids from its flags
    metadata = Metadata(loss.cluster_id, loss.member_id) if loss else read_metadata(disk, directory.wal_dir)
    if metadata is not None and metadata.cluster_id != cluster.cluster_id:
        raise CannotRebuild(
            f"{directory.wal_dir} belongs to cluster {metadata.cluster_id:x},"
            f" but the endpoints belong to cluster {cluster.cluster_id:x}"
        )
    begun = _load(disk, directory)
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
        raise CannotRebuild(f"the cluster has no {description}")
    if len(members) == 1:
        raise CannotRebuild("the cluster has no other member to copy the data from")
    return found[0]


def _plan_path(directory: DataDir) -> str:
    return os.path.join(directory.path, _PLAN)


def _load(disk: Disk, directory: DataDir) -> Plan | None:
    """The plan of an earlier run that was interrupted."""
    path = _plan_path(directory)
    if not disk.exists(path):
        return None
    with suppress(ValueError, TypeError, KeyError), opened(disk, path) as handle:
        fields = json.loads(disk.pread(handle, disk.size(handle), 0))
        return Plan(
            int(fields["member_id"], 16), fields["name"], tuple(fields["peer_urls"]), fields.get("stays_learner", False)
        )
    return None
