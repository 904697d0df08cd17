"""The v3 keys of earlier registrars of the same daemon. Until their lease ends, they would send clients to an address
that another container may have by now."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Collection, Iterator

from etcdpy.client.derived import AnyClient, v3_client_like
from etcdpy.client.v3 import Client, Delete, Item, Key, PermissionDenied
from etcdpy.registry.containers.leftovers import Spares
from etcdpy.registry.instance import Instance
from etcdpy.registry.v3.layouts import V3Layout, beside, place_in
from etcdpy.registry.v3.owner import Owner

log = logging.getLogger(__name__)


class V3Leftovers:
    """Its methods block, and raise an EtcdError if the cluster can't be used."""

    def __init__(self, etcd: AnyClient, layout: V3Layout) -> None:
        self._model = etcd
        self._layout = layout
        self._items: list[Item] = []

    def find(self, owner: Owner, wanted: Collection[Instance]) -> None:
        """Call it before this registrar has a lease. A lease from another address of the host counts if it has the
        entry of a running container."""
        with v3_client_like(self._model) as etcd:
            items = [one for one in self._read(etcd) if Owner.of_lease(one.lease).daemon == owner.daemon]
        entries = self._entries(wanted)
        witnessed = {one.lease for one in items if (one.key, one.value) in entries}
        self._items = [one for one in items if one.lease in witnessed or Owner.of_lease(one.lease) == owner]

    def make_room(self, wanted: Collection[Instance], spares: Spares) -> None:
        """Removes the keys that these instances need for another value."""
        entries = self._entries(wanted)
        keys = {key for key, _ in entries}
        self._remove(lambda item: item.key in keys and (item.key, item.value) not in entries, spares)

    def remove(self, spares: Spares) -> None:
        """Removes the keys that nobody has written since."""
        self._remove(lambda _: True, spares)

    def _remove(self, is_outdated: Callable[[Item], bool], spares: Spares) -> None:
        staying = []
        with v3_client_like(self._model) as etcd:
            for item in self._items:
                if not is_outdated(item) or spares(place_in(item.value)):
                    staying.append(item)
                    continue
                with contextlib.suppress(PermissionDenied):
                    if etcd.transaction(
                        when=[Key(item.key).mod_revision == item.mod_revision], then=[Delete(item.key)]
                    ):
                        log.info("%s: removed, because an earlier registrar has left it", item.key)
        self._items = staying

    def _read(self, etcd: Client) -> Iterator[Item]:
        for prefix in map(self._layout.prefix, self._layout.formats):
            try:
                yield from etcd.get_prefix(prefix)
            except PermissionDenied as error:
                log.warning(
                    "keys of an earlier registrar stay until their lease ends: can't read %s: %s", prefix, error
                )

    def _entries(self, instances: Collection[Instance]) -> set[tuple[str, bytes]]:
        entries = (entry for one in instances for entry in self._layout.entries(one))
        return {(name, value.encode()) for key, value in entries for name in (key, beside(key, value))}
