"""The entries of the roster, and their format in its file and between agents.

Version 0.6.0 knows only hosts, but must pass grants on. So both are stored as rows with a host's five columns, and
this module is the only one that knows how a grant is packed into them:

    ["3fa9…", 0, 2, "web1", "10.0.0.1"]
    ["77c0…", 0, 1, "app:shop", "3fa9… read-write /shop/"]
"""

from __future__ import annotations

import json
import math
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from etcdpy.agent.directory import replace_file
from etcdpy.agent.trust.grants import Grant, Rights

_GRANT_MARK: Final = "app:"
"""No host name contains a colon."""
_GRANT_VERSION: Final = 1
"""A grant never changes."""


class Host(NamedTuple):
    """Of two entries with the same id, the greater one wins."""

    id: str
    removed_for: float
    """The age of its removal in seconds, or 0."""
    version: int
    name: str
    address: str

    @property
    def is_present(self) -> bool:
        return not self.removed_for


class UnreadableGrant(NamedTuple):
    """A grant's row in an unknown form, as after an agent of 0.6.0 has written an address into it. It gives no rights,
    and is passed on unchanged, so that its removal still counts."""

    id: str
    removed_for: float
    version: int
    name: str
    content: str


Entry: TypeAlias = Host | Grant | UnreadableGrant
Row: TypeAlias = tuple[str, float, int, str, str]


def to_row(entry: Entry) -> Row:
    if not isinstance(entry, Grant):
        return entry
    content = f"{entry.host} {entry.rights.access} {entry.rights.prefix}"
    return entry.id, entry.removed_for, _GRANT_VERSION, _GRANT_MARK + entry.name, content


def from_row(row: object) -> Entry:
    """Convert a row from JSON. Raises ValueError."""
    match row:
        case [str(id), int() | float() as age, int(version), str(name), str(content)] if 0 <= age < math.inf:
            if name.startswith(_GRANT_MARK):
                return _unpack_grant(id, age, version, name, content)
            return Host(id, age, version, name, content)
    raise ValueError("expected a row of the roster")


def _unpack_grant(id: str, removed_for: float, version: int, name: str, content: str) -> Grant | UnreadableGrant:
    match content.split(" ", 2):
        case [host, "read-only" | "read-write" as access, prefix] if version == _GRANT_VERSION:
            return Grant(id, name.removeprefix(_GRANT_MARK), host, Rights(prefix, access == "read-only"), removed_for)
    return UnreadableGrant(id, removed_for, version, name, content)


def read_entries(path: Path) -> list[Entry]:
    """Without a valid file, the next exchange brings them back."""
    try:
        return [from_row(row) for row in json.loads(path.read_bytes())]
    except (FileNotFoundError, ValueError, TypeError):
        return []


def write_entries(path: Path, entries: Iterable[Entry]) -> None:
    replace_file(path, json.dumps(sorted(map(to_row, entries))).encode() + b"\n")


def read_hosts(path: Path) -> list[Host]:
    return [entry for entry in read_entries(path) if isinstance(entry, Host)]
