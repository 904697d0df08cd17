"""Encodes a program's digest for other members and for snapshot headers.

A program that changes its `digest` on purpose increments `digest_version`. Digests of different versions say nothing
about each other, so they are never compared. The digest 100 is encoded as `100` in version 1, as etcdpy 0.7 does, and
as `v2:100` in version 2.

A snapshot header stores the digest as a suffix of the cluster version, which earlier releases ignore.
"""

from __future__ import annotations

import hashlib
import re
import reprlib
from typing import Final

DEFAULT_VERSION: Final = 1

LONGEST_DIGEST: Final = 80
"""A digest with more characters is hashed, because it goes into messages and errors."""


def encode(digest: object, version: int) -> str:
    """Encode the result of a program's `digest`. Snapshots store this encoding, so it must never change."""
    text = _as_text(digest)
    if len(text) > LONGEST_DIGEST:
        text = hashlib.sha256(text.encode()).hexdigest()
    return text if version == DEFAULT_VERSION else f"v{version}:{text}"


def version_of(encoded: str) -> int:
    found = re.match(r"v(\d+):", encoded)
    return int(found[1]) if found else DEFAULT_VERSION


def to_tag(encoded: str) -> str:
    """Build the header suffix. Hex keeps a program's string from being parsed as one of the other suffixes."""
    return f"+digest-{encoded.encode().hex()}"


def from_tags(tags: str) -> str | None:
    found = re.search(r"\+digest-([0-9a-f]*)", tags)
    return bytes.fromhex(found[1]).decode() if found else None


def _as_text(digest: object) -> str:
    """Equal values get equal texts, also 1 and 1.0. Other types are refused: equal sets and objects may not."""
    if isinstance(digest, bytes):
        return digest.hex()
    if isinstance(digest, int) or (isinstance(digest, float) and digest.is_integer()):
        return str(int(digest))
    if isinstance(digest, str | float):
        return ascii(digest)
    if isinstance(digest, tuple | list):
        return f"({', '.join('None' if item is None else _as_text(item) for item in digest)})"
    raise TypeError(f"digest gave {reprlib.repr(digest)}: expected bytes, a str, a number, or a tuple of these")
