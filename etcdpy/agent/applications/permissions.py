"""Translates an application's rights into the permissions of its roles in v2 and v3.

Each registry path ends with a slash, so that `web` doesn't include `web-admin`. There is no write permission for
CoreDNS's keys, because it stores `admin.web` below `web`. `registry/restricted.py` explains the v2 keys."""

from __future__ import annotations

from typing import Final

from etcdpy.agent.trust.grants import Rights
from etcdpy.registry.formats import DEFAULT_PREFIXES, V3_FORMATS, Format, key_of
from etcdpy.registry.maintenance import marks_directory
from etcdpy.registry.restricted import restricted_key
from etcdpy.registry.v3.layouts import V3Layout

READ: Final = 0
READ_WRITE: Final = 2
"""v3's permission types."""


def v2_permissions(rights: Rights) -> dict[str, list[str]]:
    """Return the key patterns for `read` and for `write`."""
    read = {f"{prefix or '/'}*" for prefix in rights.prefixes}
    write = set() if rights.is_read_only else read.copy()
    read |= {prefix.removesuffix("/") for prefix in rights.prefixes if prefix.endswith("/")}  # as people type it
    if rights.may_discover:
        for directory in DEFAULT_PREFIXES:
            read |= {directory, f"{directory}/*"}
            write |= {restricted_key(key_of(directory, name, "*")) for name in rights.services}
    return {"read": sorted(read), "write": sorted(write)}


def v3_permissions(rights: Rights) -> dict[str, int]:
    """Return the permission type for each key prefix."""
    layout = V3Layout()
    permissions = {layout.key(Format.GRPC, name, ""): READ_WRITE for name in rights.services}
    if rights.may_discover:
        permissions |= dict.fromkeys([*map(layout.prefix, V3_FORMATS), f"{marks_directory(layout.services)}/"], READ)
    return permissions | dict.fromkeys(rights.prefixes, READ if rights.is_read_only else READ_WRITE)


def overlaps_registry(prefix: str) -> bool:
    return any(prefix.startswith(f"{directory}/") or directory.startswith(prefix) for directory in DEFAULT_PREFIXES)
