"""Collects the evidence that `trust.py` judges at each handshake of a running member, and carries out its verdict.

A member can't know what it has forgotten, but its peers can. Each member keeps three facts about each peer on disk:

- The random id of the peer's data directory. An emptied directory gets another one.
- The peer's last *run*: a random number for each start. A copy lacks the runs that began after it was made.
- An index that the peer's log has reached. It comes from the peer's messages. For a peer that this member has never
  met, it comes from the log, in which each member publishes that it has started.

In each handshake, both sides state these facts, and each side checks those about *itself*. So a statement that was
delayed can't look like a loss. A member sends messages only on a connection that it has opened, and only after it has
checked the response and stored the peer's id. So two members that exchange votes or entries know each other.

A loss is stored, too. Otherwise, the next start could meet a peer that knows less.
"""

from __future__ import annotations

import hmac
import secrets
from collections.abc import Callable
from typing import Final

from cluster.codec import Kind, unpack_payload
from cluster.elections.trust import Handshake, Serve, State, Stop, Volume, Wait, decide
from cluster.members.cluster_version import history_in
from cluster.members.membership import Membership
from cluster.node import ClusterNode
from cluster.process.logs import get_logger
from cluster.process.runtime import Runtime
from cluster.storage.directory_file import RANDOM_RUN_BITS, DirectoryFile, KnownPeer, Loss, Origin
from cluster.storage.durable import LAST_FIRST_INDEX, DurableStorage
from cluster.storage.failures import DataCorrupt, DataLost
from cluster.transport.introduction import Introduction
from etcdpy.base.names.urls import places
from raft.messages import EntryType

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


class Outvoted(DataLost):
    """Most members have another history. Either side may have the wrong volumes, so the files stay usable."""

    def __init__(self, file: str, reason: str) -> None:
        super().__init__(file, reason, has_own_data=True)
        self.args = (reason,)


def _history_in_log(storage: DurableStorage) -> int:
    """The history that the committed entries after the snapshot will set, or 0."""
    index, commit = storage.last_snapshot.index + 1, storage.initial_state()[0].commit
    while index <= commit:
        for entry in storage.entries(index, commit + 1, 1 << 20):
            index += 1
            if entry.type != EntryType.CONF_CHANGE and entry.data:
                kind, _, body = unpack_payload(entry.data)
                if kind == Kind.VERSION and (history := history_in(body)):
                    return history
    return 0


class DataLossCheck:
    """Implements `cluster.transport.introduction.DataCheck`. `error` is set before `on_lost` is called."""

    def __init__(
        self,
        file: DirectoryFile,
        storage: DurableStorage,
        node: ClusterNode,
        runtime: Runtime,
        on_lost: Callable[[], None],
        history: int | None = None,
    ) -> None:
        """Begins a new run. `history` is that of the snapshot, or None if the members don't compare histories. Raises
        DataLost if an earlier run has found a loss, and DataCorrupt if the log is of another history."""
        saved = file.saved
        if saved.loss is not None:
            raise DataLost(file.path, saved.loss.reason, saved.has_own_data)
        if history is None:
            saved = saved._replace(histories=())
        else:
            logged = 0 if history else _history_in_log(storage)
            if saved.history and logged not in (0, saved.history):
                raise DataCorrupt(
                    file.path, 0, "the log has another history: check that the right --wal-dir is mounted"
                )
            saved = saved.with_history(history or logged)
        number = (saved.runs[-1] >> RANDOM_RUN_BITS) + 1 if saved.runs else 1
        runs = (*saved.runs, number << RANDOM_RUN_BITS | runtime.random.getrandbits(RANDOM_RUN_BITS))
        saved = saved._replace(secret=saved.secret or secrets.token_bytes(16))
        file.write(saved._replace(id=saved.id or runtime.random.randrange(1, 1 << 64), runs=runs[-RUNS_KEPT:]))
        self.error: DataLost | None = None
        self.directory = file.saved._replace(histories=saved.histories)  # peers hear only of a run that is on disk
        self._file = file
        self._storage = storage
        self._node = node
        self._monotonic = runtime.monotonic
        self._on_lost = on_lost
        self._started_at = self._saved_at = runtime.monotonic()
        self._logged: set[tuple[int, str]] = set()
        self._foreign: set[int] = set()
        self._assumed = self._assumed_from = 0

    @property
    def is_blank(self) -> bool:
        return self._storage.last_index <= LAST_FIRST_INDEX

    def learn_history(self, history: int) -> None:
        """Call this when an applied entry or snapshot has set the history."""
        if (self.directory.history or self._assumed) in (0, history):
            self.directory = self.directory.with_history(history)
            self.save()
        else:
            reason = "has another history, and this member's log may contain entries of both"
            self._lose(self._assumed_from or self._node.status.lead, reason, has_own_data=True)

    # What this member knows about its peers

    def introduce(self, peer: int) -> Introduction:
        own = self.directory
        run, is_restored = own.runs[-1] if own.runs else 0, own.origin == Origin.RESTORED and not self.is_blank
        proof = int.from_bytes(hmac.digest(own.secret, b"%d" % peer, "sha256")[:8]) if own.secret else 0
        known = self._known(peer)
        return Introduction(own.id, run, is_restored, *known, own.origin, own.first_state, proof, own.history)

    def _known(self, peer: int) -> KnownPeer:
        node, known = self._node, self.directory.peers.get(peer, KnownPeer())
        member, lag = node.membership.get(peer), node.follower_lags().get(peer)
        started = LAST_FIRST_INDEX + 1 if member is not None and member.has_started else 0
        acknowledged = 0 if lag is None else node.raft_index - lag
        stated = node.envelopes.peer_commits.get(peer, 0)
        return known._replace(last_index=max(known.last_index, started, acknowledged, stated))

    async def remember(self, peer: int, theirs: Introduction) -> None:
        known = self._known(peer)._replace(directory_id=theirs.directory_id, run=theirs.run)
        proofs = {**self.directory.proofs, peer: theirs.proof}
        self.directory = self.directory._replace(peers={**self.directory.peers, peer: known}, proofs=proofs)
        if self.directory.origin == Origin.OTHER and (theirs.is_restored or theirs.origin == Origin.OTHER):
            self.directory = self.directory._replace(first_state=self.directory.first_state or theirs.first_state)
        saved = self._file.saved
        if saved.peers.get(peer, KnownPeer())[:2] != known[:2] or saved.proofs.get(peer) != theirs.proof:
            await self._file.save(self.directory)

    def tick(self) -> None:
        """The file's two fsyncs delay the log, so a slow disk writes it less often, and a stalled one not at all."""
        interval = max(SAVE_SECONDS, SLOW_SAVES * max(self._node.lag.slow_seconds, self._node.saves.pending_seconds))
        if self._monotonic() - self._saved_at >= interval:
            self.save()

    def save(self) -> None:
        """Saves what this member has learned since the handshakes. Returns immediately."""
        membership = self._node.membership
        peers = {*self.directory.peers, *(member.id for member in membership.members)}
        peers -= {self._node.status.member_id, *membership.removed}
        known = {peer: self._known(peer) for peer in sorted(peers)}
        proofs = {peer: proof for peer, proof in self.directory.proofs.items() if peer in peers}
        self.directory = self.directory._replace(peers=known, proofs=proofs)
        self._saved_at = self._monotonic()
        if self.directory != self._file.saved:
            self._file.save_soon(self.directory)

    def recognizes(self, peer: int, theirs: Introduction) -> bool:
        return self._known(peer).directory_id == theirs.directory_id != 0

    def has_proof(self, peer: int, theirs: Introduction) -> bool:
        return self.directory.proofs.get(peer) == theirs.proof != 0

    def is_foreign(self, theirs: Introduction) -> bool:
        own = self.directory
        if own.history and theirs.history:
            return theirs.history not in own.histories
        return not self.is_blank and theirs.first_state not in (0, own.first_state)

    # What its peers know about this member

    def accepts(self, peer: int, theirs: Introduction | None) -> bool:
        if theirs is None or self.error is not None:
            return self.error is None
        is_accepted = self._judge(peer, theirs)
        if is_accepted and theirs.history and not (self.directory.history or self._assumed):
            self._assumed, self._assumed_from = theirs.history, peer
        return is_accepted

    def hear_refusal(self, peer: int) -> None:
        if self.directory.history:
            self._judge(peer, Introduction(0, 0, 0, 0, 0, 0, history=~self.directory.history))

    def _judge(
        self, peer: int, theirs: Introduction, ids: tuple[int, int] | None = None, *, is_stranger: bool = False
    ) -> bool:
        own, voters = self.directory, self._node.membership.voters
        self._foreign.discard(peer)
        would_outvote = len({*self._foreign, peer}.intersection(voters)) > len(voters) // 2
        heard = Handshake(theirs, self._known(peer).directory_id, self._assumed, would_outvote, is_stranger)
        verdict = decide(Volume(State.INTACT, "", own, last_index=self._storage.last_index), heard)
        if isinstance(verdict, Wait):
            self._end(Outvoted(self._file.path, verdict.reason))
        elif not isinstance(verdict, Serve):
            self._lose(peer, verdict.reason, ids, has_own_data=isinstance(verdict, Stop))
        elif verdict.refusal:
            if heard.is_of_other_history(own):
                self._foreign.add(peer)
            self._log_once(peer, verdict.refusal)
        return isinstance(verdict, Serve) and not verdict.refusal

    def is_doubted_by(self, stranger: Introduction) -> bool:
        """An emptied member founds its cluster again, with the first members. It doesn't know those that joined later.
        Any other member ignores strangers."""
        own = self.directory
        has_met_peers = any(known.directory_id for known in own.peers.values())
        return own.origin == Origin.FOUNDED and not has_met_peers and stranger.your_directory_id not in (0, own.id)

    def hear_stranger(self, peer: int, theirs: Introduction, members: Membership, *, is_verified: bool = False) -> bool:
        ours = self._node.membership
        is_listed = bool(members.get(peer) and members.get(self._node.status.member_id))
        is_member = is_listed and members.cluster_id == ours.cluster_id
        is_young = len(self.directory.runs) <= YOUNG_RUNS and self._monotonic() - self._started_at <= YOUNG_SECONDS
        if is_member and self.is_doubted_by(theirs):
            if is_verified or is_young or len(ours.members) > 1:
                self._judge(peer, theirs, is_stranger=True)
            else:
                self._log_once(
                    0,
                    "an unauthenticated peer claims that this member has lost its data: if this member was part of a"
                    " larger cluster, stop it, and run `etcdpyctl member rebuild`",
                )
        return is_member

    def compare(self, peer: int, theirs: Membership, *, is_refused: bool, has_other_token: bool = False) -> None:
        """A member that had joined later computes other ids from its flags, so only its URLs identify it. With another
        token, it is meant for a new cluster, unless the ids show that its token has founded theirs."""
        membership = self._node.membership
        own = membership.get(self._node.status.member_id)
        if own is None or not self.is_blank or (is_refused and self.directory.origin != Origin.FOUNDED):
            return
        if has_other_token and not any(membership.get(member.id) for member in theirs.members):
            return
        for member in theirs.members:
            is_own = places(member.peer_urls) == places(own.peer_urls) if is_refused else member.id == own.id
            if is_own and member.has_started:
                self._judge(peer, Introduction(0, 0, 0, 0, 0, LAST_FIRST_INDEX + 1), (theirs.cluster_id, member.id))

    def _log_once(self, peer: int, message: str) -> None:
        if (peer, message) not in self._logged:
            self._logged.add((peer, message))
            log.error(message, extra={"fields": {"peer": f"{peer:x}" if peer else "unknown"}})

    def _lose(self, peer: int, reason: str, ids: tuple[int, int] | None = None, *, has_own_data: bool) -> None:
        if self.error is None:
            loss = Loss(
                f"peer {peer:x} {reason}", *ids or (self._node.membership.cluster_id, self._node.status.member_id)
            )
            self.directory = self.directory._replace(loss=loss, has_own_data=has_own_data)
            self._end(DataLost(self._file.path, loss.reason, has_own_data))
            self._file.save_soon(self.directory)

    def _end(self, error: DataLost) -> None:
        self.error = self.error or error
        self._on_lost()
