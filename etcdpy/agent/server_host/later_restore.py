"""What a server host does when a restored cluster calls it. See `epochs.py`.

The caller may be a rehearsal: a backup or a cloned machine that was restored in isolation, and reaches production
later. Its credentials are as good as those of a real restore. So the call alone never makes a host give up its data.
The host calls back, and only to an address where it already knows a host of its cluster.

Any other restore is for the operator to decide, with `--join`. Until then, a cluster that works keeps working, also
across restarts, and a cluster that is down stays down."""

from __future__ import annotations

from etcdpy.agent import presence
from etcdpy.agent.directory import Directory, State
from etcdpy.agent.problems import Problem, best_effort
from etcdpy.agent.trust.roster import Roster, member_addresses


class LaterRestore:
    def __init__(self, directory: Directory, state: State, roster: Roster) -> None:
        self._directory = directory
        self._state = state
        self._roster = roster
        self._heard_epoch = 0
        self.problem = Problem("a restored copy of this cluster is running")

    @property
    def holds_member(self) -> bool:
        """Whether starting the member could revive a cluster that the restore has replaced."""
        return self._heard_epoch > self._state.outlived_epoch

    async def hear(self, caller: str, address: str, epoch: int, age: float) -> None:
        """Handle the call of a server host in a later epoch. Raises what `presence.greet` raises."""
        self._heard_epoch = max(self._heard_epoch, epoch)
        known = member_addresses(self._state, self._roster.hosts)
        if host := self._roster.get(caller):
            known.add(host.address)
        await presence.greet(self._directory, self._state, known & {address}, age)
        self.problem.report(
            f"to switch to its data, restart this agent with --join {address}. If it is only a test, stop it"
        )

    def outlive(self) -> None:
        """Record that this host's cluster continues beside every restore that has called."""
        if self.holds_member:
            self._state.outlived_epoch = self._heard_epoch
            with best_effort("can't save the agent's state", OSError):
                self._directory.save(self._state)
