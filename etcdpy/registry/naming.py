"""Who owns a name. DNS, the catalog and `Discovery` all decide it here.

Unrelated containers can have a reason for the same name, and an answer with both would send clients to the wrong one.
So each instance *bids* for its names, and states the reason. The strongest reason owns the name, whatever the health of
its instances. If different services have the same reason, nobody owns it: any choice would be a guess.

For example, the container `postgres` bids for `postgres` by its own name, and `shop-db-1` by its image. The first one
owns the name. While it is critical, the name has no address."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from etcdpy.registry.formats import container_in, plain_names
from etcdpy.registry.instance import Bid, Instance, Reason

_STRENGTH: Final = {reason: -position for position, reason in enumerate(Reason)}
_BY_REGISTRATOR: Final = (Reason.UNSTATED, Reason.PLAIN)
_BY_AGENT: Final = frozenset((Reason.COMPOSE, Reason.CONTAINER, Reason.ALIAS, Reason.IMAGE))
_LAST_NUMBER: Final = re.compile(r"[-_][0-9]+$")
_REPLICA: Final = "*"
"""As a bid's service: whichever Compose service has this name."""


def bids_of(instance: Instance) -> Iterable[Bid]:
    """Only an agent's entry states them. A program has chosen its name. With registrator's rules, which agents of 0.6.0
    have, too, the entry doesn't tell whether the user has chosen the name, or the image."""
    if instance.bids:
        return instance.bids
    name, container, noted = instance.name, container_in(instance.id), instance.notes.names
    own = Bid(name, Reason.UNSTATED, _service_of(container, name)) if container else Bid(name, Reason.CHOSEN)
    if instance.is_restricted:
        return [own]
    others = plain_names(name, instance.id) if noted is None else noted
    return [own, *(Bid(other, Reason.PLAIN, _service_of(container or other, other)) for other in others)]


def _service_of(container: str, name: str) -> str:
    """Empty unless the container would also have this name by the agent's rule, as `web` has `web` and `web-80`, and
    as `shop-api-1` has `shop-api`."""
    if container == name:
        return container
    with_or_without_port = (name, _LAST_NUMBER.sub("", name))
    if container in with_or_without_port:
        return container
    return _REPLICA if _LAST_NUMBER.sub("", container) in with_or_without_port else ""


def strongest(bids: Iterable[Bid]) -> dict[str, Bid]:
    """The best of one instance's bids for each name, in their order. Case doesn't count."""
    found: dict[str, Bid] = {}
    for bid in bids:
        name = bid.name.lower()
        if name not in found or _STRENGTH[bid.reason] > _STRENGTH[found[name].reason]:
            service = bid.service.lower()
            found[name] = bid if name == bid.name and service == bid.service else Bid(name, bid.reason, service)
    return found


def winners(bids: Collection[Bid]) -> set[Bid]:
    """Of the different bids for one name."""
    stated: dict[Reason, Bid] = {bid.reason: bid for bid in bids if bid.reason not in _BY_REGISTRATOR}
    ranked = {bid: _presumed(bid, stated) if bid.reason in _BY_REGISTRATOR else bid for bid in bids}
    first = max((bid.reason for bid in ranked.values()), key=_STRENGTH.__getitem__)
    best = {bid for bid in bids if ranked[bid].reason is first}
    if first is Reason.CHOSEN:  # whoever calls a service `v2.web` means a part of `web`, as in SkyDNS
        return best | {bid for bid in bids if bid.reason is Reason.PART}
    return best if len({ranked[bid] for bid in best}) == 1 else set()


def _presumed(bid: Bid, rivals: Mapping[Reason, Bid]) -> Bid:
    """What a bid by registrator's rules counts as. Against an agent's container, it is the bid that its host would most
    likely make after an upgrade. So an image takes no container's name, and a service keeps all its instances while
    its hosts are upgraded. Otherwise, registrator's order holds: a service before a plain name."""
    if Reason.CHOSEN in rivals or _BY_AGENT.isdisjoint(rivals):
        return Bid(bid.name, Reason.CHOSEN if bid.reason is Reason.UNSTATED else Reason.PLAIN)
    by_image = Bid(bid.name, Reason.IMAGE)
    if bid.service == _REPLICA:
        return rivals.get(Reason.COMPOSE, by_image)
    return Bid(bid.name, Reason.CONTAINER, bid.service) if bid.service else by_image


class Owners:
    """The bids of all entries, by their keys. A change costs the same with ten instances and with ten thousand, unless
    a name gets another owner. All names in results are in lower case."""

    def __init__(self) -> None:
        self._of_key: dict[str, tuple[Bid, ...]] = {}
        self._of_name: dict[str, dict[Bid, dict[str, None]]] = {}

    def put(self, key: str, bids: Iterable[Bid]) -> set[str]:
        """Replaces the bids of an entry. Returns the other entries that have gained or lost a name."""
        old, new = self._of_key.pop(key, ()), tuple(strongest(bids).values())
        if new:
            self._of_key[key] = new
        gone = [bid for bid in old if bid not in new]
        # A bid that others have made, too, changes no owner. Nor does the first one for a name.
        contesting = [bid for bid in new if (others := self._of_name.get(bid.name)) and bid not in others]
        before = {bid.name: self._winners(bid.name) for bid in gone + contesting}
        for bid in new:
            self._of_name.setdefault(bid.name, {}).setdefault(bid, {})[key] = None
        for bid in gone:
            self._withdraw(key, bid)
        if not before:
            return set()
        changed = (bid for name, won in before.items() for bid in won ^ self._winners(name))
        return {other for bid in changed for other in self._of_name.get(bid.name, {}).get(bid, ())} - {key}

    def owned_by(self, key: str) -> list[str]:
        return [bid.name for bid in self._of_key.get(key, ()) if bid in self._winners(bid.name)]

    def lost_by(self, key: str) -> list[str]:
        return [bid.name for bid in self._of_key.get(key, ()) if bid not in self._winners(bid.name)]

    def _winners(self, name: str) -> set[Bid]:
        bids = self._of_name.get(name, {})
        return winners(bids) if len(bids) > 1 else {*bids}

    def _withdraw(self, key: str, bid: Bid) -> None:
        bids = self._of_name[bid.name]
        del bids[bid][key]
        if not bids[bid]:
            del bids[bid]
        if not bids:
            del self._of_name[bid.name]


def names_whole_service(name: str, instance: Instance) -> bool:
    """Whether one of an instance's names also stands for the other instances in its directory, including future ones.
    For the directory `shop-api-80`, that is true of `shop-api` and `api.shop`, but not of `shop-api-1`."""
    bids = strongest(bids_of(instance))
    given, own = bids[name.lower()], bids[instance.name.lower()]
    if given.reason is Reason.PLAIN:
        return given.name == _LAST_NUMBER.sub("", own.name)
    return (given.reason, given.service) == (own.reason, own.service)
