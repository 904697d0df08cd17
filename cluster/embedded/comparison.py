"""Compares the digests of the members' states, and stops a member that differs from the majority.

Raft makes the logs equal, but not the states: a new release may replay an old command with a new meaning. So a member
asks the leader for a round when it has started, and then regularly. The leader names its commit index in a call to all
members. None can be past this index before the call arrives, so each one takes its digest exactly there.

The digest of a majority of the voters is the right one. With 120, 100 and 120, the second member stops. With 120, 100
and a member that is down, nobody knows which is right, so both only log an error.

A replayed state is in doubt until its first verdict. So requests wait for that, but only briefly, because it may never
come. A stop makes no snapshot of such a state, so that a corrected program can replay the log again.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from functools import partial
from math import inf
from time import monotonic
from typing import Any, Final

from cluster.calls import Respond
from cluster.embedded.advice import REPLACE
from cluster.embedded.digests import version_of
from cluster.node import ClusterNode
from cluster.process.logs import get_logger
from cluster.replica import Replica

log = get_logger(__name__)

COMPARE: Final = "compare-digests"
"""A call that asks the leader for a round, with the caller's id. The response is True, or None from release 0.6."""
DIGEST: Final = "digest"
"""A call with an index. The response is None if the member has no digest for it."""
VERDICT: Final = "digest-verdict"
"""A call with the index, the majority's digest or None, and whether any digests of one version differ."""

INTERVAL_TIMEOUTS: Final = 10
"""The election timeouts between two rounds."""
PATIENCE_TIMEOUTS: Final = 3
"""A member that has caught up lets requests wait for its first verdict for this many election timeouts."""
REST_FACTOR: Final = 100
"""A slow digest makes the rounds rarer, so that it takes at most a hundredth of the time."""


class StateDiffers(Exception):
    """The member has stopped because its `digest` differs from the majority's, or from the loaded snapshot's."""


def majority_digest(digests: Mapping[int, str], voters: Collection[int]) -> str | None:
    """`digests` has learners, too, and may lack voters."""
    counts = Counter(digest for member, digest in digests.items() if member in voters)
    return next((digest for digest, count in counts.items() if count > len(voters) // 2), None)


class Round:
    """The leader's part. Once a majority agrees, a silent member delays no verdict."""

    def __init__(self, node: ClusterNode, members: set[int]) -> None:
        self._node = node
        self._index = node.raft_index
        self._awaited = set(members)
        self._digests: dict[int, str] = {}
        self._told: set[int] = set()

    def begin(self) -> None:
        for member in list(self._awaited):
            self._node.calls.call(member, DIGEST, self._index, partial(self._collect, member))

    def _collect(self, member: int, response: Any) -> None:
        self._awaited.remove(member)
        if isinstance(response, str):
            self._digests[member] = response
        right = majority_digest(self._digests, self._node.membership.voters)
        if right is not None or not self._awaited:
            distinct = set(self._digests.values())
            verdict = self._index, right, len(distinct) > len(set(map(version_of, distinct)))
            for untold in self._digests.keys() - self._told:
                self._node.calls.call(untold, VERDICT, verdict, _ignore)
            self._told.update(self._digests)


class Comparison:
    """Call `tick` at each tick. A member without `digest` still leads the rounds of the others."""

    def __init__(self, replica: Replica, digest: Callable[[], str | None] | None, notify: Callable[[], object]) -> None:
        """`notify` is called when `may_serve` changes between two ticks."""
        self.is_in_doubt = digest is not None
        self._patience_ends = inf
        self._notify = notify
        self._replica = replica
        self._node = replica.node
        self._digest = digest
        self._election_seconds = replica.election_seconds
        self._due_at = inf if digest is None else -inf
        self._rest_ends = -inf  # after a digest; no member rests while requests wait for a verdict
        self._taken: tuple[int, str | None] = 0, None  # the index and the digest of this member's last round
        self._led: tuple[float, set[int]] = -inf, set()  # the time and the members of the last round that it has led
        self._failure: StateDiffers | None = None
        self._node.calls.serve(COMPARE, self._lead_round)
        self._node.calls.serve(DIGEST, self._await_index)
        self._node.calls.serve(VERDICT, self._accept_verdict)

    @property
    def may_serve(self) -> bool:
        return self._failure is None and (not self.is_in_doubt or monotonic() >= self._patience_ends)

    def tick(self) -> None:
        """Raises StateDiffers."""
        if self._failure is not None:
            raise self._failure
        node = self._node
        is_resting = self.may_serve and monotonic() < self._rest_ends
        if is_resting or monotonic() < self._due_at or self._replica.first_state.is_open:
            return
        if node.lead and (self.is_in_doubt or len(node.reachable()) > 1):
            self._due_at = monotonic() + self._election_seconds
            node.read_index(self._ask_for_round)  # a member that is still catching up might miss the index

    def _ask_for_round(self, failure: Exception | None) -> None:
        if failure is None and self._node.lead:
            self._patience_ends = min(self._patience_ends, monotonic() + PATIENCE_TIMEOUTS * self._election_seconds)
            self._node.calls.call(self._node.lead, COMPARE, self._replica.id, self._end_doubt_unless_compared)

    def _end_doubt_unless_compared(self, response: object) -> None:
        """No verdict follows if the leader's response or this member's digest is None."""
        if response is None:
            self._set_doubt(False)

    def _set_doubt(self, is_in_doubt: bool) -> None:
        self.is_in_doubt = is_in_doubt or self._failure is not None
        self._notify()

    def _lead_round(self, caller: Any, respond: Respond) -> None:
        respond(True)
        began, members = self._led
        is_served = caller in members and monotonic() < began + self._election_seconds  # all ask at about the same time
        if self._node.is_leader and not is_served:
            members = self._node.reachable()
            self._led = monotonic(), members
            Round(self._node, members).begin()

    def _await_index(self, index: Any, respond: Respond) -> None:
        if self._node.stopping or self._node.status.applied_index > index:
            respond(None)
        else:
            self._replica.at_index(index, partial(self._take_digest, index, respond))

    def _take_digest(self, index: int, respond: Respond) -> None:
        if self._digest is None or self._replica.first_state.is_open:  # founders may differ until it is settled
            respond(None)
            return
        began = monotonic()
        digest = self._digest()
        self._taken = index, digest
        self._rest_ends = began + max(INTERVAL_TIMEOUTS * self._election_seconds, REST_FACTOR * (monotonic() - began))
        self._end_doubt_unless_compared(digest)
        respond(digest)

    def _accept_verdict(self, verdict: Any, respond: Respond) -> None:
        respond(None)
        index, right, any_differ = verdict
        own_index, own = self._taken
        if index != own_index or own is None:  # it is about an earlier round, or an earlier run of this member
            return
        if right is not None and version_of(right) != version_of(own):  # a rolling upgrade changes the digest
            return
        if right not in (None, own):
            self._failure = StateDiffers(
                f"this member's state differs from the majority's at log index {index}: its digest is {own}, and theirs"
                f" is {right}. Correct the program and restart the member, or {REPLACE}"
            )
            self._set_doubt(True)
        elif right is None and any_differ:
            fields = {"raft_index": index, "digest": own}
            log.error("the members' states differ, and no majority agrees: compare them", extra={"fields": fields})
        else:
            self._set_doubt(False)


def _ignore(response: object) -> None:
    """A lost call is made up for by the next round."""
