"""Makes our commands import `cluster` and `raft` from beside `etcdpy`, also if a user's modules with these names come
first on the path. The libraries for a user's own process import neither."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

NAMES = ("cluster", "raft")
DIRECTORY = os.path.dirname(os.path.dirname(os.path.dirname(__file__)))


class _Finder:
    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, [DIRECTORY]) if name in NAMES else None


def prefer() -> None:
    """Call it before one of them is imported."""
    sys.meta_path.insert(0, _Finder())
