"""Removes the instances of a host that has fallen silent.

An entry lives for a minute, so that it survives a restart of its agent. That is too long for a host without power, and
a shorter TTL would cost a write for each container every few seconds. So the agent's report stands for the whole host:
a planned stop *deletes* it, and only silence lets it *expire*. Then the hosts with a member remove the entries.

An outage of the cluster expires all reports. `registry/outages.py` holds such expiries back until the agents have had
time to report again."""

from __future__ import annotations

import asyncio
import logging
from contextlib import closing, suppress
from posixpath import basename
from typing import Final

from etcdpy.agent.docker.containers import witness_of
from etcdpy.agent.store import REPORTS
from etcdpy.base.moved import logger_name
from etcdpy.client import AsyncClient, CompareFailed, EtcdError, Event, KeyNotFound, Node, NotADirectory
from etcdpy.registry.containers.leftovers import read_claims
from etcdpy.registry.following import Following
from etcdpy.registry.formats import SERVICES, read

log = logging.getLogger(logger_name(__name__))

BATCH: Final = 32


class SilentHosts:
    """Several may run at once."""

    def __init__(self, etcd: AsyncClient) -> None:
        self._etcd = etcd
        self._expired: list[str] = []

    async def run(self) -> None:
        """Never ends."""
        with closing(Following(self._etcd.session, REPORTS, self, expires=True)) as following:
            while True:
                if change := await self._etcd.run(following.next()):
                    following.apply(change)
                while self._expired:
                    name = self._expired.pop()
                    try:
                        await self._remove_instances(name)
                    except EtcdError as error:
                        log.warning("the instances of the silent host %s are left to their TTL: %s", name, error)

    def apply(self, event: Event) -> None:
        if event.action == "expire":
            self._expired.append(basename(event.node.key))

    def replace(self, key: str, node: Node | None) -> None:
        """A list doesn't tell why a report is missing, so it removes nothing."""

    async def _remove_instances(self, name: str) -> None:
        try:
            await self._etcd.get(f"{REPORTS}/{name}", quorum=True)
            return
        except KeyNotFound as missing:
            silent_at = missing.index
        own = [claims for claims in (await read_claims(self._etcd, SERVICES)).values() if witness_of(name) in claims]
        keys = [key for claims in own for key in claims if key.startswith(f"{SERVICES}/")]
        log.warning("%s has fallen silent, so its instances are removed", name)
        for first in range(0, len(keys), BATCH):
            await asyncio.gather(*(self._remove(key, name, silent_at) for key in keys[first : first + BATCH]))

    async def _remove(self, key: str, host: str, silent_at: int) -> None:
        """A host that comes back refreshes all its entries. So one that has changed after this index stays."""
        with suppress(KeyNotFound, NotADirectory, CompareFailed, ValueError):
            node = await self._etcd.get(key, quorum=True)
            instance = read("", "", node.value or "")
            if instance and instance.host == host and node.modified_index <= silent_at:
                await self._etcd.compare_and_delete(key, previous_index=node.modified_index)
