"""The body of each endpoint of the catalog, and the parameters that select its instances."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Final, NamedTuple

from etcdpy.registry.consul import documents
from etcdpy.registry.consul.documents import Document, Form, Listing, encode
from etcdpy.registry.consul.filters import parse_filter
from etcdpy.registry.instance import PASSING, Instance

EXAMPLE: Final = Listing(Instance("name", "id", "address", 0), 0, 0)
SHORTEST_ID: Final = 2


class Selection(NamedTuple):
    """What a request asks for. `name` is the last part of its path: a service, a node or a state."""

    name: str = ""
    tags: frozenset[str] = frozenset()
    """In lower case."""
    passing: bool = False
    node_meta: bool = False
    """Whether nodes must have certain metadata. Ours have none."""
    filter: str = ""

    def of(self, listings: Iterable[Listing], form: Form) -> list[Listing]:
        """The filter gets each instance in this form. Raises ValueError if it is invalid."""
        if self.filter:
            holds = parse_filter(self.filter, form(EXAMPLE))
            listings = (one for one in listings if holds(form(one)))
        return [] if self.node_meta else list(listings)


class Endpoint(NamedTuple):
    body: Callable[[Collection[Listing], Selection], bytes]
    is_of_service: bool = False
    """Whether the name in the path is a service. Then only its changes wake a blocking query."""


def _services(listings: Collection[Listing], selection: Selection) -> bytes:
    tags: dict[str, dict[str, None]] = {}
    for one in selection.of(listings, documents.flat):
        tags.setdefault(one.instance.name, {}).update(dict.fromkeys(one.instance.tags))
    return encode({name: sorted(tags[name]) for name in sorted(tags)})


def _service(listings: Collection[Listing], selection: Selection) -> bytes:
    return _list(_tagged(listings, selection), selection, documents.flat)


def _health(listings: Collection[Listing], selection: Selection) -> bytes:
    found = [one for one in _tagged(listings, selection) if not selection.passing or one.instance.health == PASSING]
    return _list(found, selection, documents.with_health)


def _checks(listings: Collection[Listing], selection: Selection) -> bytes:
    return _list(listings, selection, documents.check)


def _checks_in_state(listings: Collection[Listing], selection: Selection) -> bytes:
    return _checks([one for one in listings if selection.name in ("any", one.instance.health)], selection)


def _checks_of_node(listings: Collection[Listing], selection: Selection) -> bytes:
    return _checks(_on_node(listings, selection), selection)


def _nodes(listings: Collection[Listing], selection: Selection) -> bytes:
    on_node: dict[str, list[Listing]] = {}
    for one in listings:
        on_node.setdefault(one.node_name, []).append(one)
    return _list([_describing_node(on_node[name]) for name in sorted(on_node)], selection, documents.node)


def _node(listings: Collection[Listing], selection: Selection) -> bytes:
    """Consul's ids are unique on a node, and ours only in a service. So a second one gets the service's name."""
    found = _on_node(listings, selection)
    services: dict[str, Document] = {}
    for one in selection.of(found, documents.service):
        id = one.instance.id
        services[f"{one.instance.name}:{id}" if id in services else id] = documents.service(one)
    return encode({"Node": documents.node(_describing_node(found)), "Services": services} if found else None)


def _node_services(listings: Collection[Listing], selection: Selection) -> bytes:
    found = _on_node(listings, selection)
    services = [documents.service(one) for one in selection.of(found, documents.service)]
    node = documents.node(_describing_node(found)) if found else None
    return encode({"Node": node, "Services": services if found else None})


def _describing_node(listings: list[Listing]) -> Listing:
    """Of the instances on a node, one that knows the node's address."""
    return next((one for one in listings if one.host_address), listings[0])


def _tagged(listings: Collection[Listing], selection: Selection) -> Collection[Listing]:
    if not selection.tags:
        return listings
    return [one for one in listings if selection.tags <= {tag.lower() for tag in one.instance.tags}]


def _on_node(listings: Collection[Listing], selection: Selection) -> list[Listing]:
    """As in Consul, a node is found by its name, or else by a beginning of its id that no other node has."""
    name = selection.name.lower()
    found = [one for one in listings if one.node_name.lower() == name]
    if found or len(name) < SHORTEST_ID:
        return found
    nodes = [node for node in {one.node_name for one in listings} if documents.node_id(node).startswith(name)]
    return [one for one in listings if one.node_name == nodes[0]] if len(nodes) == 1 else []


def _list(listings: Iterable[Listing], selection: Selection, form: Form) -> bytes:
    return b"[%b]" % b",".join([one.encoded(form) for one in selection.of(listings, form)])


ENDPOINTS: Final = {
    "/v1/catalog/services": Endpoint(_services),
    "/v1/catalog/service/{name:.*}": Endpoint(_service, is_of_service=True),
    "/v1/catalog/nodes": Endpoint(_nodes),
    "/v1/catalog/node/{name:.*}": Endpoint(_node),
    "/v1/catalog/node-services/{name:.*}": Endpoint(_node_services),
    "/v1/health/service/{name:.*}": Endpoint(_health, is_of_service=True),
    "/v1/health/checks/{name:.*}": Endpoint(_checks, is_of_service=True),
    "/v1/health/state/{name:.*}": Endpoint(_checks_in_state),
    "/v1/health/node/{name:.*}": Endpoint(_checks_of_node),
}
