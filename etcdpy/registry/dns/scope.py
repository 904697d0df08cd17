"""What a bare name such as `api` means to the containers of a Compose project.

Docker resolves `api` while the project's own `api` runs on the same host. Otherwise it passes the query on, and the
application must reach its own service on another host, but never an unrelated one. In project `shop`:

1. If this host has a container for `api`, even a stopped one, the name is left to Docker. Two independent copies of a
   project therefore don't fail over into each other. `SERVICE_NAME=api` opts out of this.
2. Otherwise, `api` means `api.shop` if that is registered, whatever its health.
3. Otherwise, it means the cluster's `api`. If the project is known to have such a service, that name must be a
   deliberate choice, and not merely what some container is called."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

from etcdpy.registry.dns.zone import Zone


class Scope(NamedTuple):
    """A project as one host knows it. All names are encoded, and lack the domain."""

    project: bytes
    is_private: Mapping[bytes, bool]
    """For each name of the project's containers on this host: whether only Docker may resolve it."""
    declared: Collection[bytes]
    """Services that the project's containers mention, as in `depends_on`."""

    def resolve(self, name: bytes, zone: Zone, is_chosen: Callable[[bytes], bool]) -> bytes | None:
        """Return the name to look up instead of this one, or None if the registry must not answer."""
        if name in self.is_private:
            return None if self.is_private[name] else name
        qualified = name[:-1] + self.project
        if (found := zone.find_short(qualified)) and found.is_in_project:
            return qualified
        is_own_service = name in self.declared or zone.remembers(qualified)
        if is_own_service and zone.is_complete and not is_chosen(name):
            return qualified if found and found.entries else None
        return name
