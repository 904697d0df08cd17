"""Decides whose data a member trusts: `decide` maps its volume, and what it hears, to serve, wait, replace or stop.

A running member asks at each `Handshake`, a member that doesn't run asks after a `Survey` of its peers, and
`etcdpyctl member rebuild` asks with an operator's `Order`. The rules and their reasons are the table "Whose data a
member trusts" in `cluster/DESIGN.md`. This module reads no file, clock or socket.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from enum import Enum
from typing import Final, NamedTuple

from cluster.members.cluster_version import FIRST
from cluster.members.membership import Member, Membership, successor_id
from cluster.storage.directory_file import RANDOM_RUN_BITS, Directory, Origin
from cluster.storage.durable import LAST_FIRST_INDEX
from cluster.storage.failures import REBUILD, WITHOUT_QUORUM
from cluster.storage.wal.repair import Metadata
from cluster.transport.handshake import token_hash
from cluster.transport.introduction import Introduction
from cluster.transport.reports import Caller, Report
from etcdpy.base.names.resolver import DnsError
from etcdpy.base.names.urls import places

State = Enum("State", "INTACT EMPTY UNREADABLE UNUSABLE REMOVED OUTVOTED DIVERGED")

Responses = Mapping[str, Report | str]
"""By URL: a peer's report, or the reason for a failed request."""


class Volume(NamedTuple):
    """`reason` explains the state. `members` are those of the newest snapshot."""

    state: State
    reason: str = ""
    directory: Directory = Directory()
    ids: Metadata | None = None
    last_index: int = 0
    members: Membership = Membership(0)
    has_peers: bool | None = None

    @property
    def owner(self) -> Member:
        """The member to which the files belong, without URLs if they don't tell."""
        return self.members.get(self.ids.member_id if self.ids else 0) or Member(0, "", ())


class Flags(NamedTuple):
    """`locate` finds the member with `peer_urls`, and may raise DnsError or CannotJoin."""

    name: str
    peer_urls: tuple[str, ...]
    initial: Mapping[str, tuple[str, ...]]
    token: str
    locate: Callable[[Membership], Member | None]
    is_new: bool = True
    may_replace: bool = False
    uses_certificates: bool = False

    @property
    def founders(self) -> Membership:
        return Membership.bootstrap(self.initial, self.token)

    @property
    def other_urls(self) -> set[str]:
        return {url for name, urls in self.initial.items() if name != self.name for url in urls} - {*self.peer_urls}


class Handshake(NamedTuple):
    """`known_id` is that of the peer's directory at the last handshake. `assumed` is the history that a member without
    one has sided with. `would_outvote` if this peer would complete a majority of voters with other histories."""

    theirs: Introduction
    known_id: int = 0
    assumed: int = 0
    would_outvote: bool = False
    is_stranger: bool = False

    def is_of_other_history(self, own: Directory) -> bool:
        return self.theirs.history != 0 and (own.history or self.assumed) not in (0, self.theirs.history)


class Survey(NamedTuple):
    """`listed` are the responses of the configured peers and of the members that these list, or None before the first
    request. `unlisted` are those that only `callers` have led to."""

    flags: Flags
    listed: Responses | None = None
    unlisted: Responses = {}
    callers: Collection[Caller] = ()


class Order(NamedTuple):
    cluster: Membership
    name: str | None


class Serve(NamedTuple):
    """Use the volume, or bootstrap on an empty one. With a `refusal`, do so without this peer."""

    refusal: str = ""
    is_swapped: bool = False


class Wait(NamedTuple):
    reason: str
    has_leader: bool = False


class Replace(NamedTuple):
    """Give up the ID. A handshake only tells the `reason`. A survey or an order names the `member` whose place to take,
    after a request to `leader_url`. Older releases take no such request."""

    reason: str = ""
    member: Member = Member(0, "", ())
    cluster: Membership = Membership(0)
    may_keep_id: bool = False
    leader_url: str | None = None


class Stop(NamedTuple):
    reason: str


Verdict = Serve | Wait | Replace | Stop

DIFFERENT_HISTORIES: Final = (
    "this member and a peer have different histories, because the cluster was bootstrapped twice: check that the right"
    " volumes are mounted, and rebuild the members whose data you don't want to keep"
)
DIFFERENT_RESTORES: Final = (
    "this member and a peer were restored from different data: restore all members from the same backup, with the same"
    " program and --bump-revision"
)
OUTVOTED: Final = (
    "most members have data of another history, from another bootstrap or restored from a backup, so this member keeps"
    " its data and stays out. Check that the right volumes are mounted on all members. To discard this member's data,"
    f" {REBUILD}. To keep it instead, stop the others, and see docs/run/recovery.md#a-lost-majority"
)
_FILES_ELSEWHERE: Final = "this member's files are at {}: swap the volumes of the two members"


def decide(own: Volume, heard: Handshake | Survey | Order) -> Verdict:
    if isinstance(heard, Handshake):
        return _at_handshake(own, heard)
    if isinstance(heard, Order):
        return _on_order(own, heard)
    flags = heard.flags
    if own.state is State.INTACT:
        return _on_intact_files(own, heard)
    if not flags.may_replace:
        return _before_bootstrap(own, heard) if own.state is State.EMPTY else Stop(own.reason)
    has_peers = len(flags.initial) > 1 if own.has_peers is None else own.has_peers
    if own.state is State.DIVERGED or (own.state in (State.UNUSABLE, State.UNREADABLE) and not has_peers):
        return Stop(own.reason)
    if own.state is State.UNREADABLE:
        return Wait(f"{own.reason}. Retrying. If the disk has failed for good, stop this member, and {REBUILD}", True)
    if heard.listed is None:
        return Wait("asking the peers")
    try:
        return _after_survey(own, heard, {**heard.listed, **heard.unlisted})
    except DnsError as error:
        return Wait(f"cannot tell which member has this member's peer URLs: {error}")


def _at_handshake(own: Volume, heard: Handshake) -> Verdict:
    theirs, directory, is_blank = heard.theirs, own.directory, own.last_index <= LAST_FIRST_INDEX
    history, lack = directory.history, _lack(own, heard.theirs)
    is_restored = directory.origin == Origin.RESTORED
    lose = Stop if is_restored and is_blank else Replace  # an automatic replacement must not undo a restore
    if heard.is_stranger:
        return Replace(lack) if is_blank else Stop(lack)
    if heard.is_of_other_history(directory):
        return Wait(OUTVOTED) if heard.would_outvote else Serve(DIFFERENT_HISTORIES)
    is_kin = theirs.your_directory_id == directory.id or theirs.history == history != 0
    if lack:
        is_witness = is_kin or not (history or (is_restored and not is_blank))
        return lose(lack) if is_witness else Serve("a peer of unknown history doubts this member's data")
    # The first snapshots of all founders have the same index and term, so Raft would take them for equal.
    begins_otherwise = {directory.origin, theirs.origin} == {Origin.FOUNDED, Origin.RESTORED}
    if theirs.is_restored and not history and (begins_otherwise or heard.known_id not in (0, theirs.directory_id)):
        return lose("was restored from a backup together with the cluster, and this data directory was not")
    if begins_otherwise:
        return Serve("of this member and a peer, only one was restored from a backup")
    if not directory.first_state or theirs.first_state in (0, directory.first_state):
        return Serve()
    if theirs.is_restored and is_blank:
        return lose("and this member were restored from different data, and the cluster runs with the peer's")
    return Serve(DIFFERENT_RESTORES)


def _lack(own: Volume, theirs: Introduction) -> str:
    """What the peer knows and this directory lacks, as the end of a sentence about the peer."""
    if theirs.your_directory_id not in (0, own.directory.id):
        return "knew this member with another data directory, so its data was deleted or replaced"
    if theirs.your_last_index > own.last_index <= LAST_FIRST_INDEX:
        return "knows that this member has already been bootstrapped, but its data directory is new"
    if theirs.your_last_index > own.last_index:
        return (
            f"knows that this member had entries up to index {theirs.your_last_index}, but its log ends at"
            f" {own.last_index}, so the data directory is an older copy or has lost writes"
        )
    if _lacks_run(own.directory.runs, theirs.your_run):
        return "knows a later start of this member, so the data directory is an older copy"
    return ""


def _lacks_run(runs: tuple[int, ...], run: int) -> bool:
    is_forgotten = bool(runs) and run >> RANDOM_RUN_BITS < runs[0] >> RANDOM_RUN_BITS
    return run != 0 and run not in runs and not is_forgotten


def _on_intact_files(own: Volume, survey: Survey) -> Verdict:
    """Name and URLs must both point to another member, because a member may move, or be renamed. After a plain swap,
    each ID still runs only once."""
    flags, owner, here = survey.flags, own.owner, places(survey.flags.peer_urls)
    rosters = flags.initial, {member.name: member.peer_urls for member in own.members.members}
    is_anothers = places(owner.peer_urls) != here and any(
        places(one.get(flags.name, ())) == here and one.get(owner.name) == owner.peer_urls for one in rosters
    )
    if not is_anothers:
        return Serve() if _matches_flags(own, flags) else _on_unexpected_files(own, survey)
    if _holders(flags, survey.listed or {}).isdisjoint(owner.peer_urls):
        return Wait(_belongs_to(owner), True)
    return Serve(is_swapped=True)


def _matches_flags(own: Volume, flags: Flags) -> bool:
    """Whether the files fit the peers and the token in the flags, so that startup needn't wait for any peer."""
    founders, members, peers = flags.founders, own.members.members, places(flags.other_urls)
    if own.ids is None or own.ids.cluster_id == founders.cluster_id or not peers:
        return True
    return any(founders.get(one.id) for one in members) and any(peers & places(one.peer_urls) for one in members)


def _on_unexpected_files(own: Volume, survey: Survey) -> Verdict:
    """The flags may just be outdated, so only a quorum of another cluster makes the member wait. Once it waits, and
    has a `reason`, only a configured peer of its own cluster releases it. A fresh restore replaces that quorum."""
    if own.ids is None or (own.directory.origin == Origin.RESTORED and not own.directory.id):
        return Serve()
    if survey.listed is None:
        return Wait("asking the peers")
    reports = {url: one for url in sorted(survey.flags.other_urls) if isinstance(one := survey.listed.get(url), Report)}
    if any(one.cluster_id == own.ids.cluster_id for one in reports.values()):
        return Serve()
    listing = {url: one for url, one in reports.items() if _listed_here(survey.flags, one)}
    for url, report in listing.items():
        running = [member for member in report.members if listing.keys() & member.peer_urls]
        if report.is_leader or len(running) > len(report.members) // 2:
            return Wait(
                f"the files belong to cluster {own.ids.cluster_id:x}, but {url} lists this member in cluster"
                f" {report.cluster_id:x}: mount the right volume. If the files are right, correct --initial-cluster and"
                " its token. To discard them, move them away, and replace the member",
                True,
            )
    return Wait(own.reason, True) if own.reason else Serve()


def _listed_here(flags: Flags, report: Report) -> Member | None:
    """The report's member with this member's peer URLs. Unlike `Flags.locate`, it needs no DNS."""
    return next((one for one in report.members if places(one.peer_urls) == places(flags.peer_urls)), None)


def _holders(flags: Flags, responses: Responses) -> set[str]:
    """The URLs of the peers that have this member's files."""
    here = places(flags.peer_urls)
    return {url for url, one in responses.items() if isinstance(one, Report) and places(one.home) == here}


def _belongs_to(owner: Member) -> str:
    return (
        f"the files belong to member {owner.id:x} {owner.name}: move them back to it, and mount this member's own"
        " volume, or check --data-dir and --wal-dir"
    )


def _before_bootstrap(own: Volume, survey: Survey) -> Verdict:
    """With the founders' cluster ID, the first handshake tells more than a report."""
    flags = survey.flags
    if holders := _holders(flags, survey.listed or {}):
        return Stop(_FILES_ELSEWHERE.format(min(holders)))
    for url, report in _of_own_cluster(own, flags, survey.listed or {}).items():
        listed = _listed_here(flags, report)
        was_added = listed is not None and not listed.has_started and not flags.founders.get(listed.id)
        if report.cluster_id == flags.founders.cluster_id and not was_added:
            continue
        try:
            listed = flags.locate(report.membership)
        except DnsError:
            listed = None
        if listed is None:
            return Stop(f"{url}: {_not_listed(flags)}")
        if listed.has_started:
            return Stop(f"member {listed.id:x} has already been bootstrapped, but its data directory is new: {REBUILD}")
        return Stop(
            f"{url}: a member that `etcdpyctl member add` has registered needs --initial-cluster-state existing"
        )
    return Serve()


def _after_survey(own: Volume, survey: Survey, responses: Responses) -> Verdict:
    flags, may_bootstrap = survey.flags, own.state is State.EMPTY and survey.flags.is_new
    listed = _of_own_cluster(own, flags, survey.listed or {})
    reports = listed or _of_own_cluster(own, flags, survey.unlisted)
    if not listed and own.ids is None:
        reports = {url: one for url, one in reports.items() if _is_meant(survey, one)}
    is_kin = _kinship(own.directory.history, reports, survey.callers)
    leaders = [url for url, one in reports.items() if one.is_leader]
    if own.state is State.OUTVOTED:
        is_over = any(is_kin.values()) and all(is_kin[url] for url in leaders)
        return Serve() if is_over or not own.directory.history else Wait(OUTVOTED, bool(leaders))
    if holders := _holders(flags, responses):
        return Wait(_FILES_ELSEWHERE.format(min(holders)), bool(leaders))
    entries = {url: member for url, one in reports.items() if (member := _own_entry(own, flags, one.membership))}
    if own.state is State.REMOVED and not entries:
        return Stop(_not_listed(flags))
    if not reports and may_bootstrap:
        return _bootstrap(survey, responses)
    if len({reports[url].cluster_id for url in entries}) > 1:
        return Wait(f"several clusters list this member: {_describe(responses)}")
    # Releases before 0.8 don't report who leads.
    deciders = leaders or [url for url, one in reports.items() if one.version == FIRST]
    if deciders and not entries:
        return Stop(_not_listed(flags))
    if url := next((url for url in deciders if url in entries), ""):
        if not is_kin[url] or _is_rolled_back(reports[url], own.directory):
            advice = f"Check that the right volumes are mounted. To discard the files, stop this member, and {REBUILD}"
            return Wait(f"{url} has another history than these files, or is an older copy. {advice}", True)
        return _take_place(own, survey, entries[url], url, reports[url])
    name = "the cluster" if own.ids is None else f"cluster {own.ids.cluster_id:x}"
    return Wait(
        f"the other members of {name} have no quorum ({_describe(responses)}). Start them, and mount any missing"
        f" volume: a waiting member notices that by itself. {WITHOUT_QUORUM}"
    )


def _of_own_cluster(own: Volume, flags: Flags, responses: Responses) -> dict[str, Report]:
    """The peers with data of this member's cluster. Another token asks for a new cluster at the old addresses."""
    founders = flags.founders

    def is_own(report: Report) -> bool:
        if own.ids is not None:
            return report.cluster_id == own.ids.cluster_id
        if own.state is not State.EMPTY or not flags.is_new or report.token_hash == token_hash(flags.token):
            return True
        return report.cluster_id == founders.cluster_id or any(founders.get(member.id) for member in report.members)

    return {url: one for url, one in responses.items() if isinstance(one, Report) and one.has_data and is_own(one)}


def _is_meant(survey: Survey, report: Report) -> bool:
    """A caller may only have known the last member at this address. Its cluster counts if the flags give its ID, or if
    they leave the cluster open, and it has no other name for this address."""
    flags = survey.flags
    if report.cluster_id == flags.founders.cluster_id:
        return True
    is_answered = any(isinstance(one, Report) for one in (survey.listed or {}).values())
    if is_answered or (flags.is_new and len(flags.initial) > 1):
        return False
    entry = flags.locate(report.membership)
    return entry is None or entry.name in ("", flags.name)


def _kinship(history: int, reports: Mapping[str, Report], callers: Collection[Caller]) -> dict[str, bool]:
    """Whether each peer has this history, or continues it after `--force-new-cluster`. Files without a history have
    none to defend. Release 0.8 states its history only when it calls."""
    stated = {
        url: one.histories or [caller.history for caller in callers if url in caller.peer_urls and caller.history][-1:]
        for url, one in reports.items()
    }
    kin = {histories[-1] for histories in stated.values() if history in histories}
    return {url: not history or not kin.isdisjoint(histories[-1:]) for url, histories in stated.items()}


def _is_rolled_back(leader: Report, own: Directory) -> bool:
    """Whether these files know a later start of the leader. After `--force-new-cluster`, that is intended."""
    known = [own.peers[one.id].run for one in leader.members if one.peer_urls == leader.home and one.id in own.peers]
    return leader.histories[-1:] == (own.history,) and any(_lacks_run(leader.runs, run) for run in known)


def _own_entry(own: Volume, flags: Flags, cluster: Membership) -> Member | None:
    """The IDs identify a member whose `--initial-*` flags are outdated."""
    old_id = own.ids.member_id if own.ids else 0
    found = flags.locate(cluster) or cluster.get(old_id) or cluster.get(successor_id(old_id))
    is_lagging = found is not None and own.state is State.REMOVED and found.id == old_id
    return None if is_lagging else found


def _bootstrap(survey: Survey, responses: Responses) -> Verdict:
    flags, cluster_id = survey.flags, survey.flags.founders.cluster_id
    reports = {url: one for url, one in responses.items() if isinstance(one, Report)}
    ready = {url for url, one in reports.items() if one.is_blank and one.cluster_id == cluster_id}
    peers = [urls for name, urls in flags.initial.items() if name != flags.name]
    peers += [caller.peer_urls for caller in survey.callers if caller.cluster_id == f"{cluster_id:x}"]
    missing = {url: responses.get(url, "not asked") for urls in peers if ready.isdisjoint(urls) for url in urls}
    if not missing:
        return Serve()
    return Wait(
        f"found no quorum to rejoin, and bootstrapping cluster {cluster_id:x} needs all members present and blank, with"
        f" the same --initial-cluster and token ({_describe(missing)})"
    )


def _take_place(own: Volume, survey: Survey, member: Member, url: str, report: Report) -> Verdict:
    # The CA may also sign for servers outside the cluster. Without certificates, anybody can pose as a peer anyway.
    if url in survey.unlisted and survey.listed and survey.flags.uses_certificates:
        return Wait(
            f"cluster {report.cluster_id:x} at {url} lists this member, but no configured peer confirms that. If it is"
            " the right cluster, add it to --initial-cluster",
            True,
        )
    old_id = own.ids.member_id if own.ids else 0
    if old_id != member.id and (owner := report.membership.get(old_id)):
        return Wait(_belongs_to(owner), True)
    may_keep_id = old_id != member.id and not member.has_started
    if report.is_leader or may_keep_id:
        return Replace(own.reason, member, report.membership, may_keep_id, url if report.is_leader else None)
    return Wait(f"{url} runs a release without --auto-rejoin: stop this member, and {REBUILD}", True)


def _on_order(own: Volume, order: Order) -> Verdict:
    """The operator has chosen the cluster's data, so the history of the files doesn't matter."""
    members, ids = order.cluster.members, own.ids
    if own.state is State.UNREADABLE:
        return Stop(own.reason)
    if ids is None and order.name is None:
        return Stop("the member's log is lost: identify the member with --name")
    if ids and ids.cluster_id != order.cluster.cluster_id:
        theirs = order.cluster.cluster_id
        return Stop(f"the log belongs to cluster {ids.cluster_id:x}, but the endpoints belong to cluster {theirs:x}")
    found = [one for one in members if (one.id == ids.member_id if ids else one.name == order.name)]
    description = f"member {ids.member_id:x}" if ids else f"member named {order.name}"
    if len(found) > 1:
        return Stop(f"the cluster has more than one {description}")
    if not found:
        advice = ". If it has a successor, move its files away, and pass --name" if ids else ""
        return Stop(f"the cluster has no {description}{advice}. To bring a removed member back, use `member add`")
    if len(members) == 1:
        return Stop("the cluster has no other member to copy the data from")
    return Replace(own.reason, found[0], order.cluster)


def _not_listed(flags: Flags) -> str:
    return (
        f"a cluster is already running, and has no member with the peer URLs {','.join(flags.peer_urls)}. To join it,"
        " run `etcdpyctl member add`, and start this member with --initial-cluster-state existing"
    )


def _describe(responses: Responses) -> str:
    return "; ".join(f"{url}: {responses[url]}" for url in sorted(responses)) or "no peer is known"
