"""The file with the new passwords of the users: lines `name:password`."""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterable
from pathlib import Path

from etcdpy.base import system
from etcdpy.mirror.text_files import decode, encoding_of


def read_passwords(file: Path, users: Iterable[str] = ()) -> dict[str, str]:
    """The password is everything after the first colon, unless the line begins with the name of one of the `users`
    that contains a colon. Raises ValueError for a line that could lock its user out."""
    if not file.exists():
        return {}
    names = sorted(users, key=len, reverse=True)
    found: dict[str, str] = {}
    try:
        for number, line in enumerate(decode(file.read_bytes()).split("\n"), 1):
            if line.strip():
                name, password = _split(number, line, names)
                if name in names and found.get(name, password) != password:
                    raise ValueError(f"line {number}: an earlier line has another password for {name}")
                found[name] = password
    except ValueError as error:
        raise ValueError(f"{file}, {error}") from None
    return found


def _split(number: int, line: str, names: list[str]) -> tuple[str, str]:
    name = next((name for name in names if line.startswith(f"{name}:")), line.partition(":")[0])
    password = line[len(name) + 1 :]
    if not (name and password):
        raise ValueError(f"line {number}: expected NAME:PASSWORD")
    if password != password.strip() or (name != name.strip() and name not in names):
        raise ValueError(f"line {number}: expected NAME:PASSWORD, without spaces around them")
    return name, password


def add_passwords(file: Path, names: Iterable[str]) -> None:
    """Adds a random password for each user, and leaves the other lines as they are. It is on disk when this returns."""
    lines = "".join(f"{name}:{secrets.token_urlsafe(18)}\n" for name in names)
    content = file.read_bytes() if file.exists() else b""
    if decode(content)[-1:] not in ("", "\n"):
        lines = f"\n{lines}"
    descriptor = os.open(file, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    with open(descriptor, "ab") as opened:
        os.fchmod(descriptor, 0o600)
        opened.write(lines.encode(encoding_of(content)))
        opened.flush()
        system.sync(descriptor)
