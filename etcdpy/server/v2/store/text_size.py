"""The size of a text. With one emoji, it may need four times as much in memory as in a snapshot."""

from __future__ import annotations

import sys


def text_bytes(text: str) -> int:
    """The memory for its characters."""
    return len(text) if text.isascii() else len(text) * width(text)


def saved_bytes(text: str) -> int:
    """Its size in a snapshot."""
    return len(text) if text.isascii() else len(text.encode("utf-8", "surrogateescape"))


def width(text: str) -> int:
    """Python gives each character of a text the 1, 2 or 4 bytes that its widest one needs."""
    return 1 if text.isascii() else sys.getsizeof(text + "  ") - sys.getsizeof(text + " ")
