"""The entries of the roster, and their format in its file and between agents.

Version 0.6.0 knows only hosts, but must pass grants on. So both are stored as rows with a host's five columns, and
this module is the only one that knows how a grant is packed into them:

    ["3fa9…", 0, 2, "web1", "10.0.0.1"]
    ["77c0…", 0, 1, "app:shop", "3fa9… read-write /shop/"]
    ["91be…", 0, 0, "app:blog", '["3fa9…", ["/a/", "/b/"], false, true, ["blog"]]']

The last form is for rights other than one prefix. Version 0.7.0 passes it on without granting anything.
"""

from __future__ import annotations

import json
import math
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from etcdpy.agent.directory import replace_file
from etcdpy.agent.trust.grants import Grant, Rights

_GRANT_MARK: Final = "app:"
"""No host name contains a colon."""
_GRANT_VERSION: Final = 1
"""A grant never changes."""
_JSON_GRANT_VERSION: Final = 0
"""Higher numbers occur in rows that 0.6.0 has changed."""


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
    rights = entry.rights
    if rights.is_one_prefix:
        version, content = _GRANT_VERSION, f"{entry.host} {rights.access} {rights.prefixes[0]}"
    else:
        version, content = _JSON_GRANT_VERSION, json.dumps([entry.host, *rights])
    return entry.id, entry.removed_for, version, _GRANT_MARK + entry.name, content


def from_row(row: object) -> Entry:
    """Convert a row from JSON. Raises ValueError."""
    match row:
        case [str(id), int() | float() as age, int(version), str(name), str(content)] if 0 <= age < math.inf:
            if name.startswith(_GRANT_MARK):
                return _unpack_grant(id, age, version, name, content)
            return Host(id, age, version, name, content)
    raise ValueError("expected a row of the roster")


def _unpack_grant(id: str, removed_for: float, version: int, name: str, content: str) -> Grant | UnreadableGrant:
    application = name.removeprefix(_GRANT_MARK)
    match content.split(" ", 2):
        case [host, "read-only" | "read-write" as access, prefix] if version == _GRANT_VERSION:
            return Grant(id, application, host, Rights((prefix,), access == "read-only"), removed_for)
    with suppress(ValueError, RecursionError):
        match json.loads(content):
            case [str(host), list(prefixes), bool(is_read_only), bool(may_discover), list(services)]:
                if version == _JSON_GRANT_VERSION and all(isinstance(one, str) for one in prefixes + services):
                    rights = Rights(tuple(prefixes), is_read_only, may_discover, tuple(services))
                    return Grant(id, application, host, rights, removed_for)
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
