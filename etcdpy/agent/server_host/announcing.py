"""Calls the server hosts of earlier epochs until each has heard of the restore. See `epochs.py`."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from etcdpy.agent import presence
from etcdpy.agent.directory import Directory, State
from etcdpy.agent.problems import Problem, best_effort
from etcdpy.agent.protocol import calls, versions
from etcdpy.agent.server_host.agent_port import AgentPort
from etcdpy.agent.trust.roster import Roster
from etcdpy.base.pki.certificates import PkiError


class Announcer:
    def __init__(self, directory: Directory, state: State, roster: Roster, port: AgentPort) -> None:
        self._directory = directory
        self._state = state
        self._roster = roster
        self._port = port
        self.problem = Problem("a member from before the restore is still running")

    async def announce_to(self, id: str) -> None:
        """Call one host until it has left its old cluster, or is removed. Raises what `presence.greet` raises."""
        while self._state.role.has_member and (address := self._address_of(id)):
            with suppress(OSError, PkiError):  # the regular work reports damaged files
                if await self._has_heard(address):
                    break
            await asyncio.sleep(presence.CALL_BACK_SECONDS)
        self._state.superseded = [other for other in self._state.superseded if other != id]
        with best_effort("can't save the agent's state", OSError):
            self._directory.save(self._state)

    def _address_of(self, id: str) -> str | None:
        """The restore itself removes the host whose name it takes. No operator has declared that one gone."""
        for host in self._roster.hosts:
            is_expected = host.is_present or host.name.lower() == self._state.name.lower()
            if host.id == id and is_expected and host.address != self._state.address:
                return host.address
        return None

    async def _has_heard(self, address: str) -> bool:
        hello = presence.hello_of(self._state, self._port.age)
        greeting = (await calls.ask_all(self._directory, [address], hello)).get(address)
        if greeting is None:
            return False
        if greeting.protocol < versions.EPOCHS:
            self.problem.report(f"upgrade the agent at {address} to version 0.8.0, and it rejoins")
            return False
        self.problem.clear()
        return address in await presence.greet(self._directory, self._state, [address], self._port.age)
