"""A `Disk` for tools that only read."""

from __future__ import annotations

import os
from typing import Any

from cluster.storage.disk import RealDisk


class ReadOnlyDisk:
    """Also reads files that this user can't change. It is no subclass, because `RealDisk` may be compiled."""

    def open(self, path: str) -> int:
        return os.open(path, os.O_RDONLY | os.O_CLOEXEC)

    def __getattr__(self, name: str) -> Any:
        return getattr(RealDisk(), name)
