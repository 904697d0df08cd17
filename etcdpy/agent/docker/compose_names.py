"""Keeps the zone's memory of names such as `api.shop` across restarts.

Without it, a starting agent would ask the internet for them: for all until it has read the registry, and afterwards for
those that have no instance."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from etcdpy.agent.directory import Directory, replace_file
from etcdpy.agent.problems import Problem, best_effort
from etcdpy.registry.containers.container import Container
from etcdpy.registry.containers.names import compose_service
from etcdpy.registry.dns.wire import encode_labels, encode_name, labels_of
from etcdpy.registry.dns.zone import remember

SAVE_SECONDS: Final = 5.0


class ComposeNames:
    def __init__(self, directory: Directory) -> None:
        self.names: dict[bytes, None] = {}
        """The zone changes them."""
        self._directory = directory
        self.saving = Problem("can't save the names of Compose services")
        with best_effort("can't read the names of Compose services", OSError), suppress(FileNotFoundError):
            for line in directory.compose_names.read_bytes().split():
                with suppress(ValueError):
                    self.names[encode_labels(line.lower().split(b"."))] = None
        self._saved = {*self.names}

    def reserve(self, container: Container) -> None:
        """Compose creates all containers before it starts the first one, which may ask for the others at once. A
        private service will never be registered, so its name, such as `web.dev`, stays the internet's."""
        if container.uses_host_ports and (service := compose_service(container)):
            with suppress(ValueError):
                remember(self.names, encode_name(f"{service.name}.{service.project}"))

    async def keep_saving(self) -> None:
        """Never ends."""
        while True:
            try:
                await asyncio.sleep(SAVE_SECONDS)
            finally:
                self._save()

    def _save(self) -> None:
        with self.saving.attempt(OSError):  # a full disk must not end DNS
            if self.names.keys() != self._saved and self._directory.state.exists():  # which it doesn't after `leave`
                lines = (b".".join(labels_of(name)) + b"\n" for name in self.names)
                replace_file(self._directory.compose_names, b"".join(lines))
                self._saved = {*self.names}
