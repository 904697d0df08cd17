"""Keeps the bare names of a Compose project to itself.

Docker answers `redis` for a project's containers while the project's own `redis` runs. When that has stopped, Docker
passes the query on, and the application would silently use whatever else has this name in the cluster. So the
containers of a project never get the cluster's answer for the name of one of its services. The exception is a service
that has that very name in the cluster, too, and so may have instances on other hosts."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from contextlib import suppress

from etcdpy.registry.containers.container import Container
from etcdpy.registry.containers.names import COMPOSE, ComposeService, compose_service
from etcdpy.registry.containers.settings import ContainerSettings
from etcdpy.registry.dns.wire import encode_name
from etcdpy.registry.formats import DOMAIN


class Projects:
    def __init__(self) -> None:
        self._is_private: dict[str, dict[str, bool]] = {}
        """For each service of each project. One whose container was removed stays, until the whole project ends."""
        self._hidden: dict[str, frozenset[bytes]] = {}

    def hidden_from(self, client: str) -> Collection[bytes]:
        """Encoded names, with and without the domain."""
        return self._hidden.get(client, ())

    def update(self, running: Collection[Container], others: Iterable[Container] = ()) -> None:
        clients = [(one, service.project) for one in running if (service := compose_service(one))]
        self._is_private = {project: self._is_private.get(project, {}) for _, project in clients}
        for container in (*others, *running):
            if (service := compose_service(container)) and service.project in self._is_private:
                services = self._is_private[service.project]
                chosen = _chosen_names(container)
                services |= {name: name not in chosen for name in _bare_names(container, service)}
                for dependency in filter(None, container.labels.get(f"{COMPOSE}depends_on", "").split(",")):
                    services.setdefault(dependency.partition(":")[0], True)
        present = {project: {**services} for project, services in self._is_private.items()}
        for container, project in clients:
            if _is_found_by_own_name(container):
                present[project][container.name] = False
        names = {project: _encoded(services) for project, services in present.items()}
        self._hidden = {
            address: names[project]
            for container, project in clients
            for address in (*container.addresses.values(), *container.ipv6.values())
        }


def _bare_names(container: Container, service: ComposeService) -> set[str]:
    """Docker also answers for `container_name` and `aliases`. Names with an id, a domain or the project aren't bare."""
    qualified = re.compile(rf"^[0-9a-f]{{12}}(_|$)|\.|^{re.escape(service.project)}[-_]")
    further = () if container.is_one_off else (container.name, *container.aliases)
    return {service.name, *(name for name in further if name and not qualified.search(name))}


def _is_found_by_own_name(container: Container) -> bool:
    is_registered = container.runs and any(port.published for port in container.ports)
    return is_registered and container.name != container.labels[f"{COMPOSE}service"]


def _chosen_names(container: Container) -> set[str]:
    settings = ContainerSettings(container)
    return {settings.of(number).get("name") for number in (0, *(port.number for port in container.ports))}


def _encoded(is_private: dict[str, bool]) -> frozenset[bytes]:
    names = set()
    for service in filter(is_private.get, is_private):
        with suppress(ValueError):
            names |= {encode_name(service.lower()), encode_name(f"{service.lower()}.{DOMAIN}")}
    return frozenset(names)
