"""Decides what a member without usable data does next, from its peers' reports.

An empty directory doesn't tell whether a cluster exists. So a member bootstraps only if *all* its peers are blank, and
otherwise needs the leader's word. For example, B and C are emptied while A is down. They wait instead of bootstrapping,
and when A returns they still wait, because A alone is no quorum and may lack acknowledged writes.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from cluster.members.cluster_version import FIRST
from cluster.members.membership import Member, Membership, successor_id
from cluster.start.bootstrap import InitialCluster, member_at
from cluster.storage.failures import REBUILD, WITHOUT_QUORUM
from cluster.storage.wal.repair import Metadata
from cluster.transport.handshake import token_hash
from cluster.transport.reports import Report
from etcdpy.base.names.resolver import DnsError


class Situation(NamedTuple):
    initial: InitialCluster
    peer_urls: tuple[str, ...]
    may_bootstrap: bool
    """The directory is empty, and the flags describe a new cluster."""
    old: Metadata | None = None
    """The IDs in the old files."""
    is_removed: bool = False
    """The old ID was removed: by an operator, or by a replacement that the files don't know about."""

    @property
    def founders(self) -> Membership:
        return Membership.bootstrap(self.initial.peer_urls, self.initial.token)


class Bootstrap(NamedTuple):
    pass


class Wait(NamedTuple):
    reason: str
    has_leader: bool = False


class StayOut(NamedTuple):
    reason: str


class Join(NamedTuple):
    """Take the place of `member`, after a request to `leader_url`. Older releases take no such request."""

    member: Member
    cluster: Membership
    may_keep_id: bool
    leader_url: str | None


Step = Bootstrap | Wait | StayOut | Join


def next_step(own: Situation, responses: Mapping[str, Report | str], callers: Collection[tuple[str, ...]] = ()) -> Step:
    """`callers` are the URLs of peers that have connected with the founders' cluster ID. Raises CannotJoin."""
    reports = {url: one for url, one in responses.items() if isinstance(one, Report) and _is_own_cluster(own, one)}
    try:
        places = {url: member for url, one in reports.items() if (member := _own_entry(own, one.membership))}
    except DnsError as error:
        return Wait(f"cannot tell which member has this member's peer URLs: {error}")
    if own.is_removed and not places:
        return StayOut(not_listed(own.peer_urls))
    if not reports and own.may_bootstrap:
        return _bootstrap_step(own, responses, callers)
    if len({reports[url].cluster_id for url in places}) > 1:
        return Wait(f"several clusters list this member: {_describe(responses)}")
    leaders = [url for url, one in reports.items() if one.is_leader]
    older = [url for url, one in reports.items() if one.version == FIRST]
    for url in leaders or older:
        if url in places:
            return _join_step(own, places[url], reports[url], url)
    if (leaders or older) and not places:
        return StayOut(not_listed(own.peer_urls))
    name = "the cluster" if own.old is None else f"cluster {own.old.cluster_id:x}"
    return Wait(f"the other members of {name} have no quorum ({_describe(responses)}). Start them. {WITHOUT_QUORUM}")


def not_listed(peer_urls: Collection[str]) -> str:
    return (
        f"a cluster is already running, and has no member with the peer URLs {','.join(peer_urls)}. To join it, run"
        " `etcdpyctl member add`, and start this member with --initial-cluster-state existing"
    )


def bootstrap_conflict(own: Situation, responses: Mapping[str, Report | str]) -> str:
    """Why a member without `--auto-rejoin` must not bootstrap, if its flags would split a running cluster."""
    for url, report in responses.items():
        if isinstance(report, str) or not _is_own_cluster(own, report) or report.cluster_id == own.founders.cluster_id:
            continue
        try:
            listed = _own_entry(own, report.membership)
        except DnsError:
            listed = None
        if listed is None:
            return f"{url}: {not_listed(own.peer_urls)}"
        if listed.has_started:
            return f"member {listed.id:x} has already been bootstrapped, but its data directory is new: {REBUILD}"
        return f"{url}: a member that `etcdpyctl member add` has registered needs --initial-cluster-state existing"
    return ""


def _is_own_cluster(own: Situation, report: Report) -> bool:
    """Whether the peer has data of this member's cluster. Another token asks for a new cluster at the old addresses."""
    if report.is_blank or not report.members:
        return False
    if own.old is not None:
        return report.cluster_id == own.old.cluster_id
    if not own.may_bootstrap or report.token_hash == token_hash(own.initial.token):
        return True
    founders = own.founders
    return report.cluster_id == founders.cluster_id or any(founders.get(member.id) for member in report.members)


def _own_entry(own: Situation, cluster: Membership) -> Member | None:
    """The IDs identify a member whose `--initial-*` flags are outdated. Raises DnsError, CannotJoin."""
    found = member_at(own.peer_urls, cluster)
    if own.old is None:
        return found
    found = found or cluster.get(own.old.member_id) or cluster.get(successor_id(own.old.member_id))
    if found is not None and own.is_removed and found.id == own.old.member_id:
        return None  # this peer has not applied the removal yet
    return found


def _bootstrap_step(
    own: Situation, responses: Mapping[str, Report | str], callers: Collection[tuple[str, ...]]
) -> Step:
    cluster_id = own.founders.cluster_id
    ready = {
        url
        for url, one in responses.items()
        if isinstance(one, Report) and one.is_blank and one.cluster_id == cluster_id
    }
    peers = [urls for name, urls in own.initial.peer_urls.items() if name != own.initial.name]
    missing = {url: responses[url] for urls in (*peers, *callers) if ready.isdisjoint(urls) for url in urls}
    if not missing:
        return Bootstrap()
    return Wait(
        f"found no quorum to rejoin, and bootstrapping cluster {cluster_id:x} needs all members present and blank, with"
        f" the same --initial-cluster and token ({_describe(missing)})"
    )


def _join_step(own: Situation, member: Member, report: Report, url: str) -> Step:
    old_id = own.old.member_id if own.old is not None else 0
    if old_id != member.id and (owner := report.membership.get(old_id)):
        return Wait(f"the files belong to member {owner.id:x} {owner.name}: check --data-dir and --wal-dir", True)
    may_keep_id = old_id != member.id and not member.has_started
    if report.is_leader:
        return Join(member, report.membership, may_keep_id, url)
    if may_keep_id:
        return Join(member, report.membership, may_keep_id, None)
    return Wait(f"{url} runs a release without --auto-rejoin: stop this member, and {REBUILD}", True)


def _describe(responses: Mapping[str, Report | str]) -> str:
    def state(response: Report | str) -> str:
        if isinstance(response, str):
            return response
        if response.is_blank:
            return f"blank, configured for cluster {response.cluster_id:x}"
        return f"running in cluster {response.cluster_id:x}" if response.members else "waiting to rejoin"

    return "; ".join(f"{url}: {state(responses[url])}" for url in sorted(responses)) or "no peer is known"
