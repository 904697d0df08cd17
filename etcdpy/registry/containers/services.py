"""The services of containers: registrator's rules for names, ids, addresses and tags.

An image, or the user who starts a container, describes its services with variables or labels. `SERVICE_NAME=db` is for
all ports, and `SERVICE_5432_NAME=db` for one."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from posixpath import normpath
from typing import Final

from etcdpy.registry.containers.container import Container, Port
from etcdpy.registry.instance import CRITICAL, PASSING, Instance

ANY_ADDRESS: Final = ("", "0.0.0.0", "::")
TAG: Final = re.compile(r"(?:\\,|[^,])+")
"""Commas separate tags. A backslash makes a comma part of a tag."""
NOT_ATTRIBUTES: Final = ("name", "id", "tags", "ignore")


@dataclass(frozen=True, slots=True)
class Rules:
    """The choices of the user, and what is known of the host."""

    host: str
    """The name of this host. All ids begin with it."""
    address: str
    """The address under which other hosts reach this one."""
    is_forced: bool = False
    """Whether the address also replaces the one on which a port was published."""
    internal: bool = False
    """Whether to register the containers' own addresses, and all exposed ports."""
    explicit: bool = False
    """Whether to register only services with a name given by the user."""
    tags: str = ""
    """More tags for all services, separated by commas."""
    address_label: str = ""
    """A label with the container's address."""


def services(containers: Mapping[str, Container], rules: Rules) -> dict[tuple[str, str], Instance]:
    """The instances by name and id. If two containers claim the same, one that works wins, and then the youngest."""
    ranked = sorted(containers.values(), key=lambda one: (one.works, one.started or 0, one.id))
    found = (service for container in ranked for service in _services(container, containers, rules))
    return {(service.name, service.id): service for service in found if _can_be_found(service)}


def _services(container: Container, containers: Mapping[str, Container], rules: Rules) -> Iterator[Instance]:
    places = [*_places(container, containers, rules)]
    labelled = container.labels.get(rules.address_label, "").partition("/")[0]  # without a subnet, as in `10.0.0.1/24`
    for port, address, number in places:
        address = labelled or address
        service = _service(container, port, (address, number), len(places) > 1, rules)
        if service and address:
            yield service


def _places(container: Container, containers: Mapping[str, Container], rules: Rules) -> Iterator[tuple[Port, str, int]]:
    """Each port with the address and the number that clients use."""
    neighbour = containers.get(container.network_mode.removeprefix("container:"))
    for port in container.ports:
        if container.network_mode == "host":
            yield port, rules.address, port.number
        elif neighbour:
            yield port, *_place_at(neighbour, port, rules)
        elif rules.internal:
            yield port, _own_address(container), port.number
        elif port.published:
            yield port, *_published(port, rules)


def _place_at(neighbour: Container, port: Port, rules: Rules) -> tuple[str, int]:
    """The container uses the network of its neighbour, which may have published the port."""
    if neighbour.network_mode == "host":
        return rules.address, port.number
    for other in neighbour.ports:
        if other.published and not rules.internal and (other.number, other.protocol) == (port.number, port.protocol):
            return _published(other, rules)
    return _own_address(neighbour), port.number


def _published(port: Port, rules: Rules) -> tuple[str, int]:
    address, number = port.published[0]
    return (rules.address if rules.is_forced or address in ANY_ADDRESS else address), number


def _own_address(container: Container) -> str:
    """The address in the default network, in the network with which the container was started, or in any other."""
    addresses = container.addresses
    preferred = (addresses.get("bridge"), addresses.get(container.network_mode), *addresses.values())
    return next(filter(None, preferred), "")


def _service(
    container: Container, port: Port, place: tuple[str, int], has_siblings: bool, rules: Rules
) -> Instance | None:
    general, special = _metadata(container, port.number)
    metadata = {**general, **special}
    image = container.image.partition("@")[0].rpartition("/")[2].partition(":")[0]  # `web` in `host:5000/team/web:1.2`
    name = metadata.get("name") or ("" if rules.explicit else image)
    if not name or metadata.get("ignore"):
        return None
    is_udp = port.protocol == "udp"
    id = metadata.get("id") or f"{rules.host}:{container.name}:{port.number}{':udp' if is_udp else ''}"
    tags = [*_tags(metadata.get("tags", "")), *_tags(rules.tags), *(["udp"] if is_udp else [])]
    return Instance(
        _relative(name if "name" in special or not has_siblings else f"{name}-{port.number}"),
        _relative(id),
        *place,
        port.protocol,
        list(dict.fromkeys(tags)),
        {key: value for key, value in metadata.items() if key not in NOT_ATTRIBUTES and not key.startswith("check_")},
        PASSING if container.works else CRITICAL,
        rules.host,
        container.started,
    )


def _metadata(container: Container, port: int) -> tuple[dict[str, str], dict[str, str]]:
    """The user's settings for all services, and for the one on this port. Labels win over variables."""
    general, special = {}, {}
    for key, value in {**container.environment, **container.labels}.items():
        if key.startswith("SERVICE_"):
            key = key.removeprefix("SERVICE_").lower()
            number, _, rest = key.partition("_")
            if not (rest and number.isdecimal()):
                general[key] = value
            elif number == str(port):
                special[rest] = value
    return general, special


def _tags(text: str) -> Iterator[str]:
    return (tag.replace("\\,", ",") for tag in TAG.findall(text))


def _relative(path: str) -> str:
    """A container must not write outside the directory of the services, so `..` has no effect."""
    return normpath(f"/{path}").strip("/")


def _can_be_found(service: Instance) -> bool:
    """The store hides keys that begin with `_`."""
    return all(part and part[0] != "_" for text in (service.name, service.id) for part in text.split("/"))
