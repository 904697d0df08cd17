"""Parses request targets and normalises paths as Go does (Go 1.19: net/url, net/http/server.go, path).

Only this module decides which key a request means. All later code sees the path decoded and normalised. Text is `str`,
decoded with surrogateescape (PEP 383), so bytes that are not UTF-8 are preserved.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple
from urllib.parse import unquote_to_bytes

_BAD_ESCAPE: Final = re.compile(rb"%(?![0-9a-fA-F]{2})")
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f]")
_SCHEME: Final = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:")
_CLEAN: Final = re.compile(r"/(?:[^/.%][^/%]*/)*(?:[^/.%][^/%]*)?")
"""Matches paths that need neither normalising nor decoding. Almost all paths are like this."""
_UNESCAPED_IN_PATH: Final = frozenset(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.~$&+,/:;=@")


class BadTarget(ValueError):
    """An invalid request target. Go answers it with status 400, and calls no handler."""


class BadEscape(ValueError):
    """An invalid percent-escape. `text` is the invalid part, as in Go's url.EscapeError."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.text = text


class Target(NamedTuple):
    """The parts of a request target: the decoded path, and the query without the `?`, not decoded."""

    path: str
    query: str


def unescape(text: str) -> str:
    """Decodes percent-escapes. Raises `BadEscape` if two hexadecimal digits don't follow a `%`."""
    if "%" not in text:
        return text
    raw = text.encode("utf-8", "surrogateescape")
    bad = _BAD_ESCAPE.search(raw)
    if bad:
        piece = raw[bad.start() : bad.start() + 3]
        raise BadEscape(piece.decode("utf-8", "surrogateescape"))
    return unquote_to_bytes(raw).decode("utf-8", "surrogateescape")


def escape_path(path: str) -> str:
    """Percent-encodes a path for a `Location` (Go: URL.EscapedPath)."""
    raw = path.encode("utf-8", "surrogateescape")
    return "".join(chr(byte) if byte in _UNESCAPED_IN_PATH else f"%{byte:02X}" for byte in raw)


def clean_path(path: str) -> str:
    """Removes empty, `.` and `..` components, and keeps a final slash (Go: http.cleanPath)."""
    if _CLEAN.fullmatch(path):
        return path
    parts: list[str] = []
    for part in path.split("/"):
        if part == "..":
            if parts:
                parts.pop()
        elif part not in ("", "."):
            parts.append(part)
    cleaned = "/" + "/".join(parts)
    return cleaned + "/" if parts and path.endswith("/") else cleaned


def parse_target(target: str) -> Target:
    """Like Go's url.ParseRequestURI. The path is decoded, but not normalised. Raises `BadTarget`."""
    if not target or _CONTROL.search(target):
        raise BadTarget(target)
    if target == "*":
        return Target("*", "")
    rest, _, query = target.partition("?")
    if not rest.startswith("/"):
        rest = _path_of_absolute(rest)
    try:
        return Target(unescape(rest), query)
    except BadEscape as error:
        raise BadTarget(target) from error


def _path_of_absolute(uri: str) -> str:
    """`http://host/a` has the path `/a`. A URI without a path, such as `a:b`, has the empty path."""
    scheme = _SCHEME.match(uri)
    if not scheme:
        raise BadTarget(uri)
    rest = uri[scheme.end() :]
    if not rest.startswith("//"):
        return rest if rest.startswith("/") else ""
    _, slash, path = rest[2:].partition("/")
    return slash + path
