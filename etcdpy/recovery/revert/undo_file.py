"""v2 has no history from which a revert could be taken back. So the keys that it changes are saved in a file before.

The file has JSON lines: a header, each key with its state, and a checksum. A key that didn't exist has no state."""

from __future__ import annotations

import json
import tempfile
import zlib
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from etcdpy.base import system
from etcdpy.mirror.tree import parents
from etcdpy.recovery.revert.plan import Entry

HEADER: Final = b'{"etcdpy_revert": 1}\n'


def save(keys: Iterable[str], present: Mapping[str, Entry], replacing: Path | None = None) -> Path:
    """Returns a file in the temporary directory that only this user can read. It also has the directories above the
    keys, because a key must not return after their TTL. Raises OSError."""
    states = {key: present.get(key) for key in keys}
    states |= {parent: present[parent] for key in states for parent in parents(key) if parent in present}
    rows = ({"key": key, **(entry._asdict() if entry else {})} for key, entry in states.items())
    lines = [json.dumps(row).encode() + b"\n" for row in rows]
    descriptor, name = tempfile.mkstemp(prefix="etcdpy-revert-", suffix=".ndjson")
    with open(descriptor, "wb") as file:
        file.writelines([HEADER, *lines, _checksum(lines)])
        file.flush()
        system.sync(descriptor)
    return Path(name).replace(replacing) if replacing else Path(name)


def is_undo_file(path: Path) -> bool:
    if not path.is_file():
        return False
    with path.open("rb") as file:
        return file.read(len(HEADER)) == HEADER


def load(path: Path) -> dict[str, Entry | None]:
    """Raises ValueError and OSError."""
    lines = path.read_bytes().splitlines(keepends=True)
    if lines[-1] != _checksum(lines[1:-1]):
        raise ValueError(f"{path} is damaged or incomplete: checksum mismatch")
    states = {}
    for fields in map(json.loads, lines[1:-1]):
        key = fields.pop("key")
        states[key] = Entry(**fields) if fields else None
    return states


def _checksum(lines: list[bytes]) -> bytes:
    return b'{"crc32": %d}\n' % zlib.crc32(b"".join(lines))
