"""How a member finds its peers: by their hosts' identities, and not by addresses in the Raft log.

A change of a peer URL needs a quorum, and members that can't find each other have none. So a peer URL has a name that
never changes, such as `https://3fa9….agent.internal:2380`. No DNS server knows it. The member takes the address from
its agent's roster, which the agents exchange without any quorum.

A cluster of 0.6.0 has addresses in its peer URLs, until all its agents are upgraded. `State.peers` tells which host
each of them stands for, so they serve as lasting names, too."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from etcdpy.agent.directory import Directory
from etcdpy.agent.errors import AgentError
from etcdpy.agent.trust import credentials
from etcdpy.agent.trust.entries import read_hosts
from etcdpy.base.names.resolver import DnsError

NOT_ADMITTED: Final = "this host has a new address, and no other agent has confirmed yet that it is not a copy"


class Routes:
    """Runs in the member's process, and only reads the agent's files."""

    def __init__(self, directory: Directory) -> None:
        self._directory = directory
        self._id = credentials.own_id(directory)
        self._version: object = None
        self._addresses: dict[str, str] = {}
        self._is_admitted = True

    async def connect(self, host: str, port: int, **options: Any) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """For the member's `Dialler`. A peer's certificate always has its present address."""
        from cluster.transport.dial import open_connection  # only after the start has chosen the compiled modules

        self._reload()
        if not self._is_admitted:
            raise ConnectionError(NOT_ADMITTED)
        if address := self._addresses.get(host):
            return await open_connection(address, port, **options | {"server_hostname": address})
        if credentials.is_peer_name(host):
            raise DnsError(f"the agent doesn't know the address of {host} yet")
        return await open_connection(host, port, **options)

    def _reload(self) -> None:
        """If a file is lost, the last addresses stay in use."""
        try:
            files = [path.stat() for path in (self._directory.state, self._directory.roster)]
            version = [(file.st_ino, file.st_mtime_ns) for file in files]
            if version == self._version:
                return
            state, hosts = self._directory.joined(), read_hosts(self._directory.roster)
        except (OSError, AgentError):
            return
        known = {host.id: host.address for host in hosts if host.is_present}
        self._addresses = {credentials.peer_name(id): address for id, address in known.items()}
        self._addresses |= {name: known[id] for name, id in state.peers.items() if id in known}
        self._is_admitted = known.get(self._id, state.address) == state.address
        self._version = version
