"""The address and the port under which other hosts reach a port of a container."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from etcdpy.base.names.spelling import parse_ip
from etcdpy.registry.containers.container import Container, Port
from etcdpy.registry.instance import with_port

PROJECT_LABELS: Final = ("com.docker.compose.project", "com.docker.stack.namespace")
"""Compose and swarm put the project's name before the names of its networks."""


class Place(NamedTuple):
    address: str
    port: int
    problem: str = ""
    """Why nobody can be reached there."""
    ipv6: str = ""
    """A second address with the same port."""


def place_of(
    container: Container,
    port: Port,
    containers: Mapping[str, Container],
    host: str,
    *,
    internal: bool,
    network: str,
    host_ipv6: str = "",
) -> Place | None:
    """`host` is the address of this host, and `network` the user's choice for the container's own address. Returns None
    for a port that isn't published. The address is empty if the container has none."""
    neighbour = containers.get(container.network_mode.removeprefix("container:"))
    if "host" in (container.network_mode, neighbour and neighbour.network_mode):
        return Place(host, port.number)
    if neighbour:  # it may have published the port
        port = neighbour.port(port.number, port.protocol) or port
    if port.published and not internal:
        return _with_ipv6(_published(port, host), port, host_ipv6 if (neighbour or container).ipv6 else "")
    return _own(neighbour or container, port.number, network) if neighbour or internal else None


def shared_place(container: Container, containers: Mapping[str, Container], network: str) -> Place | None:
    """The container's address on a network that spans the hosts, without a port. None if it isn't attached."""
    owner = containers.get(container.network_mode.removeprefix("container:"), container)
    return _own(owner, 0, network) if network in owner.addresses else None


def _published(port: Port, host: str) -> Place:
    """Prefers a binding that includes the host's address, and then one on another address of the host."""
    own = parse_ip(host)
    bindings = [(parse_ip(address), number) for address, number in port.published]  # Podman's empty address means all
    for address, number in bindings:
        if address in (None, own) or (
            address and address.is_unspecified and address.version == (own or address).version
        ):
            return Place(host, number)
    for address, number in bindings:
        if address and not (address.is_unspecified or address.is_loopback or address.is_link_local):
            return Place(str(address), number)
    published = ", ".join(with_port(*binding) for binding in port.published)
    return Place(host, bindings[0][1], f"it is published only on {published}, and can't be reached at {host}")


def _with_ipv6(place: Place, port: Port, host_ipv6: str) -> Place:
    """Docker publishes each port on `::`, too. That counts only for a container with IPv6, whose user has chosen it:
    on other hosts, a firewall may well drop it. An entry has one port, so a binding with another one is of no use."""
    if ":" in place.address:
        return place
    for address in (parse_ip(text or "::") for text, number in port.published if number == place.port):
        if address and address.version == 6 and not (address.is_loopback or address.is_link_local):
            place = place._replace(ipv6=place.ipv6 or (host_ipv6 if address.is_unspecified else str(address)))
    return place


def _own(container: Container, port: int, network: str) -> Place:
    """The address in the named network. Without a name, that in the default network, in the network with which the
    container was started, or in the first other one by name. Only swarm's load balancer can use its ingress network."""
    addresses = container.addresses
    others = sorted(addresses.keys() - container.ingress)
    usual = next((name for name in ("bridge", container.network_mode, *others) if name in others), "")
    if not network:
        return Place(addresses.get(usual, ""), port, ipv6=container.ipv6.get(usual, ""))
    for name in (network, *(f"{container.labels[one]}_{network}" for one in PROJECT_LABELS if one in container.labels)):
        if name in addresses:
            return Place(addresses[name], port, ipv6=container.ipv6.get(name, ""))
    return Place(addresses.get(usual, ""), port, f"the container is not in the network {network!r}")
