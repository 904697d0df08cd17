"""Checks path arguments. `-` and `s3://bucket/x` are valid relative paths, but nobody who types them means that."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

COPY_WITH_RCLONE: Final = (
    "To keep backups in remote storage, use a local path and copy it with rclone"
    " (docs/reference/run/backups.md#copying-the-folder)"
)
_URL: Final = re.compile(r"[A-Za-z][A-Za-z0-9+.-]+://")


def local_path(text: str, advice_for_url: str = "Give a local path") -> Path:
    """Convert an argument to a path. Raises ValueError for `-` and for a URL."""
    if text == "-":
        raise ValueError("'-': standard input and output are not supported here. Give a path, or ./- for that name")
    if _URL.match(text):
        raise ValueError(f"{text!r}: URLs are not supported. {advice_for_url}")
    return Path(text)
