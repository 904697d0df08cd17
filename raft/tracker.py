"""The members of the cluster, with the progress and the vote of each.

Invariants: `progress` has exactly the members of `conf_state`. `peers` are all members except this one, sorted by id,
so that their order is always the same. `other_voters` are the ids of those that vote.
"""

from __future__ import annotations

from raft.config import Config
from raft.messages import ConfState
from raft.progress import Inflights, Progress
from raft.quorum import VoteResult, committed_index, majority, vote_result


class Tracker:
    __slots__ = ("_config", "conf_state", "other_voters", "peers", "progress", "votes")

    def __init__(self, config: Config) -> None:
        self._config = config
        self.conf_state = ConfState()
        self.progress: dict[int, Progress] = {}
        self.peers: tuple[Progress, ...] = ()
        self.other_voters: tuple[int, ...] = ()
        self.votes: dict[int, bool] = {}

    def configure(self, conf_state: ConfState, next_index: int) -> None:
        """Changes the members. Existing members keep their progress. New ones are probed from `next_index`."""
        known = self.progress
        self.conf_state = conf_state
        self.progress = {
            member: known.get(member) or self._new_progress(member, next_index)
            for member in sorted(conf_state.voters + conf_state.learners)
        }
        self.peers = tuple(progress for member, progress in self.progress.items() if member != self._config.id)
        self.other_voters = tuple(voter for voter in conf_state.voters if voter != self._config.id)

    def reset(self, next_index: int) -> None:
        """Resets the progress of all members, because a new leader knows nothing about them."""
        self.votes = {}
        self.progress = {}
        self.configure(self.conf_state, next_index)
        for progress in self.peers:
            progress.recent_active = False

    def _new_progress(self, member: int, next_index: int) -> Progress:
        inflights = Inflights(self._config.max_inflight_messages, self._config.max_inflight_bytes)
        progress = Progress(member, next_index, inflights)
        progress.recent_active = True  # the leader must not lose its quorum before a new member could answer
        return progress

    def is_voter(self, member: int) -> bool:
        return member in self.conf_state.voters

    def committed_index(self) -> int:
        """The largest index that a majority of the voters has on disk."""
        progress = self.progress
        return committed_index([progress[voter].match for voter in self.conf_state.voters])

    def known_committed_index(self) -> int:
        """The largest index that a majority of the voters knows to be committed."""
        progress = self.progress
        return committed_index([progress[voter].commit for voter in self.conf_state.voters])

    def record_vote(self, member: int, granted: bool) -> VoteResult:
        """Counts the first answer of each member. Returns the result of the election so far."""
        self.votes.setdefault(member, granted)
        return vote_result(self.conf_state.voters, self.votes)

    def quorum_active(self) -> bool:
        """Whether a majority, including this member, was active since the last call."""
        voters = self.conf_state.voters
        active = sum(voter == self._config.id or self.progress[voter].recent_active for voter in voters)
        for progress in self.peers:
            progress.recent_active = False
        return active >= majority(len(voters))
