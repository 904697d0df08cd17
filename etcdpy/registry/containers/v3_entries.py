"""The entries of a registrar with a format of v3."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable

from etcdpy.client import AsyncClient, EtcdError
from etcdpy.registry.containers.entries import CLOSING_SECONDS, Entries, refresh_within
from etcdpy.registry.containers.leftovers import Spares
from etcdpy.registry.containers.v3_leftovers import V3Leftovers
from etcdpy.registry.instance import Instance
from etcdpy.registry.v3.layouts import V3Settings
from etcdpy.registry.v3.owner import Owner
from etcdpy.registry.v3.publication import Publication


class V3Entries:
    """Has the methods of `Entries`, and passes them on to the v2 entries of the same instances, if there are any."""

    def __init__(self, etcd: AsyncClient, settings: V3Settings, v2: Entries | None) -> None:
        self.may_refresh = v2.may_refresh if v2 else asyncio.Event()
        self._etcd = etcd
        self._settings = settings
        self._v2 = v2
        self._leftovers = V3Leftovers(etcd, settings.layout)
        self._publication: Publication | None = None

    @property
    def errors(self) -> list[EtcdError]:
        return [*(self._v2.errors if self._v2 else ()), *(self._publication.errors if self._publication else ())]

    def check_within(self, seconds: float) -> None:
        every = refresh_within(seconds, self._settings.ttl, self._settings.refresh)
        self._settings = self._settings._replace(refresh=every)
        if self._v2:
            self._v2.check_within(seconds)

    async def begin(
        self, daemon: str, wanted: Collection[Instance], *, witnesses: Collection[str], spares: Spares
    ) -> None:
        """Raises an EtcdError if the cluster can't be used. Outdated keys go after the new ones are written, unless
        these need their names. Those of running containers are taken over without a gap, unless they are disabled."""
        if self._v2:
            await self._v2.begin(daemon, wanted, witnesses=witnesses, spares=spares)
        placed = self._placed(wanted)
        if self._publication is None:
            owner = Owner.named(daemon, self._settings.layout)
            await asyncio.to_thread(self._leftovers.find, owner, placed)
            self._publication = Publication(
                self._etcd, self._settings, replaces=False, may_renew=self.may_refresh.is_set, owner=owner
            )
        await asyncio.to_thread(self._leftovers.make_room, placed, spares)
        self._publication.set(placed)
        await asyncio.to_thread(self._publication.wait, 2 * self._etcd.session.timeout)
        if not self._publication.is_current and self._publication.errors:
            raise self._publication.errors[0]
        await asyncio.to_thread(self._leftovers.remove, spares)

    async def remove_registrators(self, host: str) -> None:
        if self._v2:
            await self._v2.remove_registrators(host)

    async def update(self, wanted: Collection[Instance], *, witnesses: Collection[str] = (), host: str = "") -> None:
        assert self._publication is not None
        self._publication.set(self._placed(wanted))
        if self._v2:
            await self._v2.update(wanted, witnesses=witnesses, host=host)

    def leave(self, instances: Iterable[Instance]) -> None:
        """A v3 key has no TTL of its own, so `update` removes it."""
        if self._v2:
            self._v2.leave(instances)

    def leave_all(self) -> None:
        if self._publication:
            self._publication.leave()
        if self._v2:
            self._v2.leave_all()

    async def close(self) -> None:
        await asyncio.gather(self._close_v3(), *([self._v2.close()] if self._v2 else []))

    async def _close_v3(self) -> None:
        if self._publication:
            await asyncio.to_thread(self._publication.remove, CLOSING_SECONDS)
            self._publication.leave()

    def _placed(self, wanted: Collection[Instance]) -> Collection[Instance]:
        """With the ids of the v2 entries, because these are in the marks."""
        return self._v2.placed(wanted) if self._v2 else wanted
