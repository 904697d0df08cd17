"""The choice of one instance for the next connection."""

from __future__ import annotations

import random
import re
import socket
from collections.abc import Iterable
from functools import cached_property
from ipaddress import ip_address, ip_network
from typing import Final, Literal, TypeAlias, get_args

from etcdpy.client.session import Session
from etcdpy.registry.addresses import own_address
from etcdpy.registry.formats import container_in
from etcdpy.registry.instance import Instance, Reason

Order: TypeAlias = Literal["round-robin", "random", "nearest"]
"""The load balancing strategy of `Discovery.choose`."""

Excluded: TypeAlias = Instance | str | Iterable[Instance | str] | None
"""The instances that `Discovery.choose` must skip, or their IDs."""

NETWORK_BITS: Final = {4: 24, 6: 64}
"""Addresses with these common bits count as one network."""

_PORT_SUFFIX: Final = re.compile(r"-([0-9]{1,5})$")


class Choice:
    def __init__(self, session: Session) -> None:
        self._session = session
        self._turn = random.randrange(1 << 16)  # so that programs that start together don't all begin with the first
        self._retry_turn = self._turn

    def choose(self, instances: list[Instance], order: Order, exclude: Excluded = None) -> Instance | None:
        if order not in get_args(Order):
            raise ValueError(f"order {order!r}: expected one of {', '.join(get_args(Order))}")
        count = len(instances)
        instances = _without(instances, exclude)
        is_retry = len(instances) < count
        if not instances:
            return None
        if order == "random":
            return random.choice(instances)
        if order == "nearest":
            distances = [self._distance(instance) for instance in instances]
            nearest = min(distances)
            instances = [one for one, distance in zip(instances, distances, strict=True) if distance == nearest]
        if is_retry:  # with one counter, the next call's turn would be the failed instance again
            self._retry_turn += 1
            return instances[self._retry_turn % len(instances)]
        self._turn += 1
        return instances[self._turn % len(instances)]

    def _distance(self, instance: Instance) -> int:
        """0 on this host, 1 in this network, and 2 elsewhere."""
        if instance.host == self._host or instance.address == self._address:
            return 0
        return 1 if _network(instance.address) == _network(self._address) else 2

    @cached_property
    def _host(self) -> str:
        return socket.gethostname()

    @cached_property
    def _address(self) -> str:
        return own_address(self._session)


def main_ports(instances: list[Instance], name: str) -> list[Instance]:
    """Keep the instances that are registered as `name`, and the lowest port of each other container, preferring TCP.

    `shop-api` also finds `shop-api-8000` and `shop-api-9090`, but API calls must not rotate onto the metrics port.
    Include critical instances, so that a failed port isn't replaced by the next one."""
    exact = []
    containers: dict[tuple[str, str], list[Instance]] = {}
    for instance in instances:
        if instance.name.lower() == name.lower():
            exact.append(instance)
        else:
            containers.setdefault((instance.host, _container_of(instance)), []).append(instance)
    return exact + [min(ports, key=_port_order) for ports in containers.values()]


def _container_of(instance: Instance) -> str:
    alias = next((bid.name for bid in instance.bids if bid.reason is Reason.ALIAS), "")
    return alias or container_in(instance.id) or instance.id


def _port_order(instance: Instance) -> tuple[bool, int]:
    """Prefer the container's own port, which ends the name. The published port may differ between replicas."""
    suffix = _PORT_SUFFIX.search(instance.name)
    return instance.protocol != "tcp", int(suffix[1]) if suffix else instance.port


def _without(instances: list[Instance], exclude: Excluded) -> list[Instance]:
    """Instances match by address and port, because any other field may have changed since the failed call."""
    if exclude is None:
        return instances
    excluded: set[object] = set()
    for item in exclude if isinstance(exclude, Iterable) and not isinstance(exclude, str) else [exclude]:
        if not isinstance(item, Instance | str):
            raise TypeError(f"exclude {item!r}: expected instances or their IDs")
        excluded.add(item if isinstance(item, str) else (item.address, item.port))
    return [one for one in instances if one.id not in excluded and (one.address, one.port) not in excluded]


def _network(address: str) -> object:
    """Two names of hosts are never in the same network."""
    try:
        version = ip_address(address).version
    except ValueError:
        return object()
    return ip_network(f"{address}/{NETWORK_BITS[version]}", strict=False)
