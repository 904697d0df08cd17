"""Creates the files of a new member, in a new cluster or in one that it joins.

In a new cluster, each member creates the same snapshot at index 1 of term 1, with the membership and an empty state.
The log begins after it. So a member that joins later with an empty log always gets a snapshot first, which contains the
whole membership.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from cluster.codec import pack_value
from cluster.members.membership import Member, Membership
from cluster.storage.data_dir import DataDir
from cluster.storage.directory_file import Origin
from cluster.storage.disk import Disk
from cluster.storage.durable import create_storage
from cluster.storage.failures import REBUILD
from cluster.storage.wal.repair import Metadata
from etcdpy.base.names.resolver import DnsError
from etcdpy.base.names.urls import matching
from raft.messages import ConfState, Snapshot


class InitialCluster(NamedTuple):
    """The configuration from which a cluster is bootstrapped."""

    name: str
    """This member's name."""
    peer_urls: Mapping[str, tuple[str, ...]]
    """The peer URLs of all members by name, as in `--initial-cluster`."""
    token: str
    """Distinguishes clusters with the same URLs, as in `--initial-cluster-token`."""


def other_peer_urls(initial: InitialCluster) -> list[str]:
    """The peer URLs of all configured members except this one."""
    return [url for name, urls in initial.peer_urls.items() if name != initial.name for url in urls]


class CannotJoin(Exception):
    """The cluster has no member with the configured peer URLs, or that member has run before."""


def create_first_member(
    disk: Disk, directory: DataDir, initial: InitialCluster, empty_state: Iterable[bytes], *, restored: bool = False
) -> None:
    """Create the files of one initial member of a new cluster.

    Args:
        empty_state: The dump of an empty state machine or, with `restored=True`, of a backup.
    """
    membership = Membership.bootstrap(initial.peer_urls, initial.token)
    own = next(member for member in membership.members if member.name == initial.name)
    first = Snapshot(1, 1, ConfState(membership.voters))
    _create(disk, directory, membership, own, first, empty_state, Origin.RESTORED if restored else Origin.FOUNDED)


def create_joining_member(
    disk: Disk, directory: DataDir, initial: InitialCluster, cluster: Membership, empty_state: Iterable[bytes]
) -> None:
    """Creates a member that was added to a running cluster. `cluster` is the membership of that cluster. Raises
    CannotJoin."""
    urls = sorted(initial.peer_urls[initial.name])
    try:
        own = member_at(urls, cluster)
    except DnsError as error:
        raise CannotJoin(f"cannot tell which member has the peer URLs {' '.join(urls)}: {error}") from None
    if own is None:
        raise CannotJoin(f"no member with the peer URLs {' '.join(urls)} has been added to the cluster")
    if own.has_started:
        raise CannotJoin(
            f"member {own.id:x} has already been bootstrapped, but {directory.wal_dir} has no data: {REBUILD}"
        )
    _create(disk, directory, cluster, own, Snapshot(0, 0, ConfState()), empty_state, Origin.OTHER)


def member_at(urls: Sequence[str], cluster: Membership) -> Member | None:
    """The member whose peer URLs mean the same as these. It doesn't wait for DNS: it raises DnsError while a member
    that has not started yet may be the one. Raises CannotJoin if several are, because a guess may take a wrong id."""
    members = cluster.members
    try:
        found = [members[position] for position in matching(urls, [one.peer_urls for one in members], seconds=0)]
    except DnsError:
        if all(member.has_started for member in members):
            return None
        raise
    found = [member for member in found if sorted(member.peer_urls) == sorted(urls)] or found
    if len(found) > 1:
        listed = " and ".join(",".join(member.peer_urls) for member in found)
        raise CannotJoin(f"the peer URLs {' '.join(urls)} mean several members, {listed}: use the URLs of one of them")
    return found[0] if found else None


def create_imported_member(
    disk: Disk, directory: DataDir, membership: Membership, own: Member, term: int, state: Iterable[bytes]
) -> None:
    """Creates a member that continues a cluster of another program, with its ids and its term: clients take a lower
    term in the same cluster for a stale member. All members must get the same arguments, except `own`."""
    first = Snapshot(1, term, ConfState(membership.voters))
    _create(disk, directory, membership, own, first, state, Origin.RESTORED)


def first_header(membership: Membership) -> bytes:
    """`Applier.header` before the first entry."""
    return pack_value([membership.pack(), 0])


def _create(
    disk: Disk,
    directory: DataDir,
    membership: Membership,
    own: Member,
    first: Snapshot,
    empty_state: Iterable[bytes],
    origin: Origin,
) -> None:
    header = first_header(membership)
    metadata = Metadata(membership.cluster_id, own.id)
    create_storage(disk, directory.wal_dir, directory.snap_dir, metadata, first, header, empty_state, origin)
