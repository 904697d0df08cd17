"""The file with the new passwords of the users: lines `name:password`."""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterable
from pathlib import Path


def read_passwords(file: Path) -> dict[str, str]:
    """Raises ValueError for a line without a colon."""
    if not file.exists():
        return {}
    found = {}
    for number, line in enumerate(file.read_text().splitlines(), 1):
        name, colon, password = line.rpartition(":")
        if line and not (colon and name and password):
            raise ValueError(f"{file}, line {number}: expected NAME:PASSWORD")
        found[name] = password
    return found


def add_passwords(file: Path, names: Iterable[str]) -> None:
    """Adds a random password for each user, and leaves the other lines as they are. It is on disk when this returns."""
    lines = "".join(f"{name}:{secrets.token_urlsafe(18)}\n" for name in names)
    if file.exists() and file.read_text()[-1:] not in ("", "\n"):
        lines = f"\n{lines}"
    descriptor = os.open(file, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    with open(descriptor, "a") as opened:
        os.fchmod(descriptor, 0o600)
        opened.write(lines)
        opened.flush()
        os.fsync(descriptor)
