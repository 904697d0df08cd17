"""Stops a member whose data directory was emptied, or put back from an older copy, before its vote counts.

Raft is safe only if a member remembers its votes and the entries that it has acknowledged. The member itself can't know
what it has forgotten, but its peers can. Each member keeps three facts about each peer on disk:

- The random id of the peer's data directory. An emptied directory gets another one.
- The peer's last *run*: a random number for each start. A copy lacks the runs that began after it was made.
- An index that the peer's log has reached. It comes from the peer's messages. For a peer that this member has never
  met, it comes from the log, in which each member publishes that it has started.

In each handshake, both sides state these facts, and each side checks those about *itself*. So a statement that was
delayed can't look like a loss. A member sends messages only on a connection that it has opened, and only after it has
checked the response and stored the peer's id. So two members that exchange votes or entries know each other.

Raft also takes the first snapshots of all members for equal. So restored members compare a hash of theirs, and members
that join later adopt it.

Two clusters that were bootstrapped with the same flags repeat each other's ids, terms and indexes, so Raft would splice
their logs. Members with different history ids refuse each other. Neither stops, because both may have clients' writes.

Only a member of this cluster is believed (`transport/strangers.py`).

The verdict is stored, too. Otherwise, the next start could meet a peer that knows less.
"""

from __future__ import annotations

import hmac
import secrets
from collections.abc import Callable
from typing import Final

from cluster.members.membership import Membership
from cluster.node import ClusterNode
from cluster.process.logs import get_logger
from cluster.process.runtime import Runtime
from cluster.storage.directory_file import DirectoryFile, KnownPeer, Loss, Origin
from cluster.storage.durable import LAST_FIRST_INDEX, DurableStorage
from cluster.storage.failures import DataLost
from cluster.transport.introduction import Introduction
from etcdpy.base.names.urls import places

log = get_logger(__name__)

RUNS_KEPT: Final = 100
SAVE_SECONDS: Final = 5.0
"""While the peers' logs grow, their indexes are saved this often."""
SLOW_SAVES: Final = 50
"""On a slow disk, the interval is the time of this many saves of the log."""

YOUNG_RUNS: Final = 3
YOUNG_SECONDS: Final = 600.0
"""An emptied founder hears from its peers soon after one of its first starts. Later, a cluster of one has data of its
own, and believes no stranger without a certificate: anybody can pose as a member that joined later."""

_RANDOM_BITS: Final = 32
"""A run has the number of the start in its high bits, and this many random ones."""

_BOOTSTRAPPED: Final = "knows that this member has already been bootstrapped, but its data directory is new"


class DataLossCheck:
    """Implements `cluster.transport.introduction.DataCheck`. `error` is set before `on_lost` is called."""

    def __init__(
        self,
        file: DirectoryFile,
        storage: DurableStorage,
        node: ClusterNode,
        runtime: Runtime,
        on_lost: Callable[[], None],
        history: Callable[[], int] = int,
    ) -> None:
        """Begins a new run. Raises DataLost if an earlier run has found a loss."""
        saved = file.saved
        if saved.loss is not None:
            raise DataLost(file.path, saved.loss.reason, saved.has_own_data)
        number = (saved.runs[-1] >> _RANDOM_BITS) + 1 if saved.runs else 1
        runs = (*saved.runs, number << _RANDOM_BITS | runtime.random.getrandbits(_RANDOM_BITS))
        saved = saved._replace(secret=saved.secret or secrets.token_bytes(16))
        file.write(saved._replace(id=saved.id or runtime.random.randrange(1, 1 << 64), runs=runs[-RUNS_KEPT:]))
        self.error: DataLost | None = None
        self._directory = file.saved  # peers hear of the new run only if it is on disk
        self._file = file
        self._storage = storage
        self._node = node
        self._monotonic = runtime.monotonic
        self._on_lost = on_lost
        self._started_at = self._saved_at = runtime.monotonic()
        self._has_reported_stranger = False
        self._differing: set[int] = set()
        self._history = history
        self.assumed_histories: dict[int, int] = {}  # of accepted peers, until `verify_history` confirms them

    @property
    def is_blank(self) -> bool:
        return self._storage.last_index <= LAST_FIRST_INDEX

    @property
    def _is_in_restored_cluster(self) -> bool:
        return self._directory.origin == Origin.RESTORED and not self.is_blank

    # What this member knows about its peers

    def introduce(self, peer: int) -> Introduction:
        own = self._directory
        run = own.runs[-1] if own.runs else 0
        proof = int.from_bytes(hmac.digest(own.secret, b"%d" % peer, "sha256")[:8]) if own.secret else 0
        return Introduction(
            own.id,
            run,
            self._is_in_restored_cluster,
            *self._known(peer),
            own.origin,
            own.first_state,
            proof,
            self._history(),
        )

    def _known(self, peer: int) -> KnownPeer:
        node, known = self._node, self._directory.peers.get(peer, KnownPeer())
        member, lag = node.membership.get(peer), node.follower_lags().get(peer)
        started = LAST_FIRST_INDEX + 1 if member is not None and member.has_started else 0
        acknowledged = 0 if lag is None else node.raft_index - lag
        stated = node.envelopes.peer_commits.get(peer, 0)
        return known._replace(last_index=max(known.last_index, started, acknowledged, stated))

    async def remember(self, peer: int, theirs: Introduction) -> None:
        known = self._known(peer)._replace(directory_id=theirs.directory_id, run=theirs.run)
        proofs = {**self._directory.proofs, peer: theirs.proof}
        self._directory = self._directory._replace(peers={**self._directory.peers, peer: known}, proofs=proofs)
        if self._directory.origin == Origin.OTHER and (theirs.is_restored or theirs.origin == Origin.OTHER):
            self._directory = self._directory._replace(first_state=self._directory.first_state or theirs.first_state)
        saved = self._file.saved
        if saved.peers.get(peer, KnownPeer())[:2] != known[:2] or saved.proofs.get(peer) != theirs.proof:
            await self._file.save(self._directory)

    def tick(self) -> None:
        """The file's two fsyncs delay the log, so a slow disk writes it less often, and a stalled one not at all."""
        interval = max(SAVE_SECONDS, SLOW_SAVES * max(self._node.lag.slow_seconds, self._node.saves.pending_seconds))
        if self._monotonic() - self._saved_at >= interval:
            self.save()

    def save(self) -> None:
        """Saves what this member has learned since the handshakes. Returns immediately."""
        membership = self._node.membership
        peers = {*self._directory.peers, *(member.id for member in membership.members)}
        peers -= {self._node.status.member_id, *membership.removed}
        known = {peer: self._known(peer) for peer in sorted(peers)}
        proofs = {peer: proof for peer, proof in self._directory.proofs.items() if peer in peers}
        self._directory = self._directory._replace(peers=known, proofs=proofs)
        self._saved_at = self._monotonic()
        if self._directory != self._file.saved:
            self._file.save_soon(self._directory)

    # What its peers know about this member

    def accepts(self, peer: int, theirs: Introduction | None) -> bool:
        if theirs is None or self.error is not None:
            return self.error is None
        reason = self._lack(theirs)
        if reason and self._is_in_restored_cluster and theirs.your_directory_id != self._directory.id:
            return False  # the peer is left over from before the restore, and stops
        # The first snapshots of these two have the same index and term, so raft would take them for equal.
        begins_otherwise = {self._directory.origin, theirs.origin} == {Origin.FOUNDED, Origin.RESTORED}
        is_replaced = self._known(peer).directory_id not in (0, theirs.directory_id)
        has_diverged = bool(reason) and self._has_other_history(theirs)  # a restore, below, is meant to replace data
        if not reason and theirs.is_restored and (is_replaced or begins_otherwise):
            reason = "was restored from a backup together with the cluster, and this data directory was not"
        if reason:
            self._lose(peer, reason, has_diverged=has_diverged)
        if reason or begins_otherwise:
            return False
        return self._accepts_first_state(peer, theirs) and self._accepts_history(peer, theirs)

    def _has_other_history(self, theirs: Introduction) -> bool:
        return theirs.history != 0 and self._history() not in (0, theirs.history)

    def _accepts_history(self, peer: int, theirs: Introduction) -> bool:
        """A member without a history id yet sides with the first peer that has one."""
        if not theirs.history:
            return True
        own = self._history() or next(iter(self.assumed_histories.values()), theirs.history)
        if own == theirs.history:
            self.assumed_histories[peer] = own
            return True
        self._report_once(
            peer,
            "this member and a peer have different histories, because the cluster was bootstrapped twice: choose"
            " the data to keep, and rebuild the other members, or use --force-new-cluster if it has no quorum",
            history=own,
            peer_history=theirs.history,
        )
        return False

    def verify_history(self) -> None:
        """Call this after applying entries. They may reveal another history than that of a connected peer."""
        if own := self._history():
            assumed, self.assumed_histories = self.assumed_histories, {}
            for peer, history in assumed.items():
                if history != own:
                    self._lose(
                        peer,
                        "has another history, and this member's log may contain entries of both",
                        has_diverged=True,
                    )

    def _accepts_first_state(self, peer: int, theirs: Introduction) -> bool:
        """Neither member is wrong until the data of one has a quorum."""
        own = self._directory.first_state
        if not own or theirs.first_state in (0, own):
            return True
        if theirs.is_restored and self.is_blank:
            self._lose(peer, "and this member were restored from different data, and the cluster runs with the peer's")
        else:
            self._report_once(
                peer,
                "this member and a peer were restored from different data: restore all members from the same backup,"
                " with the same program and --bump-revision",
                hash=own,
                peer_hash=theirs.first_state,
            )
        return False

    def _report_once(self, peer: int, message: str, **ids: int) -> None:
        if peer not in self._differing:
            self._differing.add(peer)
            log.error(message, extra={"fields": {name: f"{value:x}" for name, value in {"peer": peer, **ids}.items()}})

    def _lack(self, theirs: Introduction) -> str:
        """What the peer knows and this directory lacks, as the end of a sentence about the peer."""
        own, last_index = self._directory, self._storage.last_index
        if theirs.your_directory_id not in (0, own.id):
            return "knew this member with another data directory, so its data was deleted or replaced"
        if theirs.your_last_index > last_index:
            if self.is_blank:
                return _BOOTSTRAPPED
            return (
                f"knows that this member had entries up to index {theirs.your_last_index}, but its log ends at"
                f" {last_index}, so the data directory is an older copy or has lost writes"
            )
        is_forgotten = bool(own.runs) and theirs.your_run >> _RANDOM_BITS < own.runs[0] >> _RANDOM_BITS
        if theirs.your_run and theirs.your_run not in own.runs and not is_forgotten:
            return "knows a later start of this member, so the data directory is an older copy"
        return ""

    def recognizes(self, peer: int, theirs: Introduction) -> bool:
        return self._known(peer).directory_id == theirs.directory_id != 0

    def has_proof(self, peer: int, theirs: Introduction) -> bool:
        return self._directory.proofs.get(peer) == theirs.proof != 0

    def is_doubted_by(self, stranger: Introduction) -> bool:
        """An emptied member founds its cluster again, with the first members. It doesn't know those that joined later.
        Any other member ignores strangers."""
        own = self._directory
        has_met_peers = any(known.directory_id for known in own.peers.values())
        return own.origin == Origin.FOUNDED and not has_met_peers and stranger.your_directory_id not in (0, own.id)

    def hear_stranger(self, peer: int, theirs: Introduction, members: Membership, *, is_verified: bool = False) -> bool:
        is_same_cluster = members.cluster_id == self._node.membership.cluster_id
        is_member = is_same_cluster and bool(members.get(peer) and members.get(self._node.status.member_id))
        if is_member and self.is_doubted_by(theirs):
            if is_verified or not self._is_established():
                self._lose(peer, self._lack(theirs), has_diverged=not self.is_blank)
            elif not self._has_reported_stranger:
                self._has_reported_stranger = True
                log.error(
                    "a caller without a certificate knew this member with other data: if this member was part of a"
                    " larger cluster, stop it, and run `etcdpyctl member rebuild`",
                    extra={"fields": {"peer": f"{peer:x}"}},
                )
        return is_member

    def _is_established(self) -> bool:
        """Whether this is a cluster of one that is no longer young."""
        is_young = len(self._directory.runs) <= YOUNG_RUNS and self._monotonic() - self._started_at <= YOUNG_SECONDS
        return len(self._node.membership.members) == 1 and not is_young

    def compare(self, peer: int, theirs: Membership, *, is_refused: bool, has_other_token: bool = False) -> None:
        """A member that had joined later computes other ids from its flags, so only its URLs identify it. With another
        token, it is meant for a new cluster, unless the ids show that its token has founded theirs."""
        membership = self._node.membership
        own = membership.get(self._node.status.member_id)
        if own is None or not self.is_blank or (is_refused and self._directory.origin != Origin.FOUNDED):
            return
        if has_other_token and not any(membership.get(member.id) for member in theirs.members):
            return
        for member in theirs.members:
            is_own = places(member.peer_urls) == places(own.peer_urls) if is_refused else member.id == own.id
            if is_own and member.has_started:
                self._lose(peer, _BOOTSTRAPPED, (theirs.cluster_id, member.id))

    def _lose(self, peer: int, reason: str, ids: tuple[int, int] | None = None, *, has_diverged: bool = False) -> None:
        if self.error is not None:
            return
        cluster_id, member_id = ids or (self._node.membership.cluster_id, self._node.status.member_id)
        loss = Loss(f"peer {peer:x} {reason}", cluster_id, member_id)
        has_own_data = has_diverged or (self._directory.origin == Origin.RESTORED and self.is_blank)
        self.error = DataLost(self._file.path, loss.reason, has_own_data)
        self._directory = self._directory._replace(loss=loss, has_own_data=has_own_data)
        self._on_lost()
        self._file.save_soon(self._directory)
