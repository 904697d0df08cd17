"""The warnings about the settings `SERVICE_…` of a container that don't have the effect that they have with Consul."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection
from typing import Final

from etcdpy.registry.containers.settings import ContainerSettings

MOST_KEYS: Final = 20
"""In one warning."""


def ignored_settings(
    settings: ContainerSettings, offered: Collection[int], registered: Collection[int], published: frozenset[str] | None
) -> list[str]:
    """One line for each reason, without values. Call it after the checks of the `registered` ports have been read.

    `offered` are the ports that could be registered. `published` is None if entries have no tags and attributes."""
    keys: defaultdict[str, set[str]] = defaultdict(set)
    keys["ignored, because no such port of the container is registered"].update(settings.of_other_ports(offered))
    if registered:
        keys["ignored, because no check that runs has such a setting"].update(settings.unused_checks(registered))
    for own in map(settings.of, registered):
        if published is None:
            names = [*own.details, "tags"] if own.get("tags") else own.details
            keys["not stored without --format json"].update(map(own.key, names))
        else:
            stored = own.attributes.keys()
            hidden = stored & own.from_environment - published
            keys["not stored, as a possible secret"].update(map(own.key, own.details.keys() - stored))
            keys["not in DNS and the catalog without --publish-attribute"].update(map(own.key, hidden))
    return [f"{reason}: {_listed(sorted(found))}" for reason, found in keys.items() if found]


def _listed(keys: list[str]) -> str:
    shown = ", ".join(key[:80] if key.isprintable() else repr(key)[:80] for key in keys[:MOST_KEYS])
    return f"{shown} and {len(keys) - MOST_KEYS} more" if len(keys) > MOST_KEYS else shown
