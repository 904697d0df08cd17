"""Request lines that Go accepts and our parser doesn't: UTF-8 in the target, unusual methods, `*`, opaque URIs, and
lines of up to 1 MiB.

The parser gets a simple line instead, and the handler gets the original one. There is no I/O here.
"""

from __future__ import annotations

import re
from typing import Final

MAX_REQUEST_LINE_BYTES: Final = (1 << 20) + len("\r\n")
MAX_PARSED_LINE_BYTES: Final = 8190
"""The parser's limit for request lines and header lines."""

_PLAIN: Final = re.compile(rb"(?:GET|PUT|POST|DELETE|HEAD|OPTIONS|PATCH) /[!-~]* HTTP/1\.[01]\r\n")
_VALID: Final = re.compile(rb"([!#$%&'*+\-.^_`|~0-9A-Za-z]+) ([^\x00-\x20\x7f]+) (HTTP/[0-9]\.[0-9]\r\n)")


def is_valid(head: bytes | bytearray) -> bool:
    """Whether `head` begins with a request line that Go accepts."""
    return _VALID.match(head) is not None


def rewrite(head: bytes) -> tuple[bytes, tuple[str, str] | None]:
    """Returns the head for the parser, and the original method and target if they were replaced."""
    plain = _PLAIN.match(head)
    if plain and plain.end() <= MAX_PARSED_LINE_BYTES:
        return head, None
    match = _VALID.match(head)
    assert match is not None
    line = match[1].decode(), match[2].decode("utf-8", "surrogateescape")
    return b"POST / " + match[3] + head[match.end() :], line
