"""Tells a host's own clients from those on the internet. A server that forwards for those is an open resolver."""

from __future__ import annotations

from collections.abc import Collection
from ipaddress import ip_address


def is_nearby(own: Collection[str], client: str) -> bool:
    """A container asks from a private address, or with the host's network from one of the `own` ones."""
    return client in own or not ip_address(client).is_global
