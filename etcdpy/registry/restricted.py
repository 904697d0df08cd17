"""Restricted entries: those that an application writes with a certificate from `agent app add --service NAME`.

Write access to `/services/web/` would be enough to capture other services. An entry can list further names, the id
`host:db:80` implies the name `db`, a tag or subdirectory `api` creates `api.web`, and a tag can be a routing rule for
Traefik. The store's permissions cover keys, not values, so the key has to tell readers how far to trust the value.

An application may therefore write only keys of the form `/services/web/@app-ID`, and readers take such an entry as
an instance of `web` and nothing else. The marker is not part of the instance's id."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from etcdpy.registry.instance import Instance

MARKER: Final = "@app-"

_ROUTING_TAGS: Final = ("traefik", "urlprefix-")
"""The default tag prefixes of Traefik and Fabio."""
_HARMLESS_TAGS: Final = ("traefik.enable=true", "traefik.enable=false")


def restricted_key(key: str) -> str:
    """Return the key that an application may write instead of this one."""
    directory, _, id = key.rpartition("/")
    return f"{directory}/{MARKER}{id}"


def is_routing_tag(tag: str) -> bool:
    return tag.strip().lower().startswith(_ROUTING_TAGS) and tag not in _HARMLESS_TAGS


def restrict(instance: Instance) -> Instance | None:
    """Remove whatever could affect other services. Returns None if no valid instance remains."""
    if not instance.id or instance.protocol not in ("tcp", "udp"):
        return None
    tags = [tag for tag in instance.tags if not is_routing_tag(tag)]
    return replace(instance, tags=tags, bids=(), is_restricted=True)
