"""Calls the server hosts of earlier epochs until each has followed the restore. See `epochs.py`."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from etcdpy.agent import presence
from etcdpy.agent.directory import Directory, State
from etcdpy.agent.problems import Problem, best_effort
from etcdpy.agent.protocol import calls, versions
from etcdpy.agent.server_host.agent_port import AgentPort
from etcdpy.agent.trust.entries import Host
from etcdpy.agent.trust.roster import Roster
from etcdpy.base.pki.certificates import PkiError


class Announcer:
    def __init__(self, directory: Directory, state: State, roster: Roster, port: AgentPort) -> None:
        self._directory = directory
        self._state = state
        self._roster = roster
        self._port = port
        self.problems = {
            id: Problem("a server host hasn't followed the restore", is_normal_at_first=True) for id in state.superseded
        }

    async def announce_to(self, id: str) -> None:
        """Call one host until it has left its old cluster, or is removed. Raises what `presence.greet` raises."""
        while self._state.role.has_member and (host := self._expected(id)):
            with suppress(OSError, PkiError):  # the regular work reports damaged files
                if await self._has_followed(host):
                    break
            await asyncio.sleep(presence.CALL_BACK_SECONDS)
        self.problems[id].clear()
        self._state.superseded = [other for other in self._state.superseded if other != id]
        with best_effort("can't save the agent's state", OSError):
            self._directory.save(self._state)

    def _expected(self, id: str) -> Host | None:
        """The restore itself removes the host whose name it takes. No operator has declared that one gone."""
        for host in self._roster.hosts:
            is_expected = host.is_present or host.name.lower() == self._state.name.lower()
            if host.id == id and is_expected and host.address not in ("", self._state.address):
                return host
        return None

    async def _has_followed(self, host: Host) -> bool:
        problem, who = self.problems[host.id], f"{host.name} at {host.address}"
        hello = presence.hello_of(self._state, self._port.age)
        greeting = (await calls.ask_all(self._directory, [host.address], hello)).get(host.address)
        if greeting is None and not host.is_present:
            problem.clear()
        elif greeting is None:
            problem.report(f"{who} doesn't respond, and may still serve the old data. If it is lost, remove it")
        elif greeting.protocol < versions.EPOCHS:
            problem.report(f"upgrade the agent of {who} to version 0.8.0")
        elif await presence.greet(self._directory, self._state, [host.address], self._port.age):
            return True
        else:
            problem.report(f"to replace the data of {who}, restart its agent with --join {self._state.address}")
        return False
