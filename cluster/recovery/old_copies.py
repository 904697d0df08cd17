"""Limits automatic replacements, so that a dying disk neither loops nor fills up with old files.

The names of the directories are the only record: `member.aside-auto-1767225600-1` was set aside at that Unix time.
Directories that `member rebuild` has set aside are never counted or deleted.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Collection
from pathlib import Path
from typing import Final

from cluster.storage.data_dir import DataDir

MAX_REPLACEMENTS: Final = 3
WINDOW_SECONDS: Final = 3600

_NAME: Final = re.compile(r"(?:member\.)?aside-auto-([0-9]+)-[0-9]+")


def label(now: float) -> str:
    return f"-auto-{int(now)}"


def why_limited(directory: DataDir, now: float) -> str:
    """The reason to postpone another replacement, or an empty string."""
    recent = [path for time, path in _copies(directory.path) if abs(now - time) < WINDOW_SECONDS]
    if len(recent) < MAX_REPLACEMENTS:
        return ""
    return (
        f"this member was replaced {len(recent)} times within an hour, which is the limit. Check its disk. To retry"
        f" before the hour is over, delete {directory.path}/member.aside-auto-*"
    )


def prune(directory: DataDir, newest: Collection[str], now: float) -> None:
    """Keep the `newest` files and the copy before them. Older copies stay as empty directories while they count."""
    for parent in (directory.path, directory.wal_dir):
        older = [(time, path) for time, path in _copies(parent) if str(path) not in newest]
        for time, path in older[:-1]:
            shutil.rmtree(path, ignore_errors=True)  # unreadable files must not prevent the recovery
            if abs(now - time) < WINDOW_SECONDS:
                path.mkdir(mode=0o700, exist_ok=True)


def _copies(parent: str) -> list[tuple[int, Path]]:
    paths = (path for path in Path(parent).iterdir() if path.is_dir())
    return sorted((int(found[1]), path) for path in paths if (found := _NAME.fullmatch(path.name)))
