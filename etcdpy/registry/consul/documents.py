"""An instance as the JSON objects of Consul's API."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final, TypeAlias
from uuid import UUID

from etcdpy.registry.instance import Instance, format_time

DATACENTER: Final = "dc1"
WEIGHTS: Final = {"Passing": 1, "Warning": 1}

Document: TypeAlias = dict[str, Any]
Form: TypeAlias = Callable[["Listing"], Document]
"""One of the functions below."""


@dataclass(frozen=True, slots=True)
class Listing:
    """An instance with the indexes of its registration and of its last change."""

    instance: Instance
    created: int
    modified: int
    host_address: str = ""
    """Empty if no registrar tells it."""
    _encoded: dict[Form, bytes] = field(default_factory=dict, compare=False)

    @property
    def node_name(self) -> str:
        """An application gets a node of its own. Otherwise, it could change the address of any host's node."""
        name = self.instance.host or self.node_address
        return f"{self.instance.name}@{name}" if self.instance.is_restricted else name

    @property
    def node_address(self) -> str:
        return self.host_address or self.instance.address

    def encoded(self, form: Form) -> bytes:
        """A change of one instance among 10,000 must not encode the others again."""
        if form not in self._encoded:
            self._encoded[form] = encode(form(self))
        return self._encoded[form]


def encode(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def node_id(name: str) -> str:
    return str(UUID(bytes=hashlib.sha256(encode(name)).digest()[:16]))


def node(listing: Listing) -> Document:
    return {
        "ID": node_id(listing.node_name),
        "Node": listing.node_name,
        "Address": listing.node_address,
        "Datacenter": DATACENTER,
        "TaggedAddresses": {},
        "Meta": {},
        **_indexes(listing),
    }


def service(listing: Listing) -> Document:
    instance = listing.instance
    protocol = {} if instance.protocol == "tcp" else {"protocol": instance.protocol}
    return {
        "ID": instance.id,
        "Service": instance.name,
        "Tags": instance.tags,
        "Address": instance.address,
        "Meta": protocol | instance.published_attributes,
        "Port": instance.port,
        "Weights": WEIGHTS,
        "EnableTagOverride": False,
        "Kind": "",
        "Proxy": {},
        "Connect": {},
        **_indexes(listing),
    }


def check(listing: Listing) -> Document:
    instance = listing.instance
    reason = instance.maintenance
    return {
        "Node": listing.node_name,
        "CheckID": f"service:{instance.name}:{instance.id}",
        "Name": f"Service '{instance.name}' check" if reason is None else "Service Maintenance Mode",
        "Status": instance.health,
        "Notes": reason or "",
        "Output": reason or _failure(instance),
        "ServiceID": instance.id,
        "ServiceName": instance.name,
        "ServiceTags": instance.tags,
        "Type": "ttl" if reason is None else "maintenance",
        "Definition": {},
        **_indexes(listing),
    }


def _failure(instance: Instance) -> str:
    if instance.health_reason and instance.health_changed:
        return f"{instance.health_reason} (critical since {format_time(instance.health_changed)})"
    return instance.health_reason


def with_health(listing: Listing) -> Document:
    """An item of `health/service/NAME`."""
    return {"Node": node(listing), "Service": service(listing), "Checks": [check(listing)]}


def flat(listing: Listing) -> Document:
    """An item of `catalog/service/NAME`."""
    of_node, of_service = node(listing), service(listing)
    of_node["NodeMeta"] = of_node.pop("Meta")
    of_service["Name"] = of_service.pop("Service")
    return of_node | {f"Service{name}": value for name, value in of_service.items() if not name.endswith("Index")}


def _indexes(listing: Listing) -> Document:
    return {"CreateIndex": listing.created, "ModifyIndex": listing.modified}
