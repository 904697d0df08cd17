"""Removes the directories of services that have ended. Otherwise, each name that ever existed would stay in the store.

The store creates a service's directory with its first entry, and gives both the same `created_index`. That tells it
from a directory that a user has made, but only for a watcher that has seen this entry. All other directories stay.

The removal isn't recursive, so it fails if an entry has arrived meanwhile. A later entry creates the directory anew."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from dataclasses import dataclass, field
from posixpath import basename, dirname
from typing import Final

from etcdpy.client.aio.client import AsyncClient
from etcdpy.client.errors import EtcdError, KeyNotFound
from etcdpy.client.flow import now
from etcdpy.client.values import Event, Node
from etcdpy.client.watching import REMOVALS
from etcdpy.registry.following import Following
from etcdpy.registry.formats import read

EMPTY_SECONDS: Final = 600.0
"""A directory must be empty for this long. After an outage, readers keep the expired entries until their writers are
back (see `outages.py`), and would drop them with their directory."""

SWEEP_SECONDS: Final = 60.0


@dataclass(slots=True)
class _Service:
    first_index: int
    """The `created_index` of the first entry that was seen."""
    keys: set[str] = field(default_factory=set)
    changed_at: float = 0.0


class Sweeper:
    """Several may run for the same prefix."""

    def __init__(self, etcd: AsyncClient, prefix: str) -> None:
        self._etcd = etcd
        self._prefix = prefix
        self._services: dict[str, _Service] = {}
        """By their directories."""
        self._following = Following(etcd.session, prefix, self)

    async def run(self) -> None:
        """Never ends."""
        try:
            await asyncio.gather(self._follow(), self._sweep())
        finally:
            self._following.close()

    def apply(self, event: Event) -> None:
        node, directory = event.node, dirname(event.node.key)
        if node.dir:
            if event.action in REMOVALS:
                self._services.pop(node.key, None)
                if node.key == self._prefix:
                    self._services.clear()
            return
        if directory not in self._services and event.action not in REMOVALS and self._is_entry(node):
            self._services[directory] = _Service(node.created_index)
        if service := self._services.get(directory):
            (service.keys.discard if event.action in REMOVALS else service.keys.add)(node.key)
            service.changed_at = now()

    def replace(self, key: str, node: Node | None) -> None:
        """The waiting begins anew, because entries may have come and expired unseen."""
        found: defaultdict[str, set[str]] = defaultdict(set)
        for file in node.files() if node else ():
            found[dirname(file.key)].add(file.key)
        for directory, service in self._services.items():
            service.keys, service.changed_at = found[directory], now()

    def _is_entry(self, node: Node) -> bool:
        is_in_place = dirname(dirname(node.key)) == self._prefix
        return is_in_place and node.ttl is not None and read("", basename(node.key), node.value or "") is not None

    async def _follow(self) -> None:
        while True:
            if change := await self._etcd.run(self._following.next()):
                self._following.apply(change)

    async def _sweep(self) -> None:
        while True:
            await asyncio.sleep(SWEEP_SECONDS)
            for directory, service in [*self._services.items()]:
                if self._has_ended(service):
                    try:
                        await self._remove(directory, service)
                    except EtcdError:  # it isn't empty, or the cluster is away
                        service.changed_at = now()

    def _has_ended(self, service: _Service) -> bool:
        """Time without contact doesn't count."""
        return not service.keys and self._following.current_at >= service.changed_at + EMPTY_SECONDS

    async def _remove(self, directory: str, service: _Service) -> None:
        try:
            node = await self._etcd.get(directory, quorum=True)
            if not self._has_ended(service):
                return
            if node.dir and node.created_index == service.first_index:
                await self._etcd.delete(directory, dir=True)
        except KeyNotFound:
            pass
        if self._services.get(directory) is service:
            del self._services[directory]
