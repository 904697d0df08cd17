"""Keeps the zone's memory of names such as `api.shop` across restarts.

Without it, a starting agent would ask the internet for them: for all until it has read the registry, and afterwards for
those that have no instance."""

from __future__ import annotations

from contextlib import suppress

from etcdpy.agent.directory import Directory
from etcdpy.agent.docker.cache_file import CacheFile
from etcdpy.registry.containers.container import Container
from etcdpy.registry.containers.names import compose_service
from etcdpy.registry.dns.wire import encode_labels, encode_name, labels_of
from etcdpy.registry.dns.zone import remember


class ComposeNames:
    def __init__(self, directory: Directory, network: str = "") -> None:
        self.names: dict[bytes, None] = {}
        """The zone changes them."""
        self.file = CacheFile(directory, directory.compose_names, "the names of Compose services", _encode)
        self._network = network
        for line in self.file.read().split():
            with suppress(ValueError):
                self.names[encode_labels(line.lower().split(b"."))] = None

    def reserve(self, container: Container) -> None:
        """Compose creates all containers before it starts the first one, which may ask for the others at once. A
        private service will never be registered, so its name, such as `web.dev`, stays the internet's."""
        is_reachable = container.uses_host_ports or self._network in container.networks
        if is_reachable and (service := compose_service(container)):
            with suppress(ValueError):
                remember(self.names, encode_name(f"{service.name}.{service.project}"))

    async def keep_saving(self) -> None:
        """Never ends."""
        await self.file.keep_saving(lambda: self.names.copy() or None)


def _encode(names: dict[bytes, None]) -> bytes:
    return b"".join(b".".join(labels_of(name)) + b"\n" for name in names)
