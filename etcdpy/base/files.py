"""Building blocks for replacing a file atomically and durably."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from etcdpy.base import system


@contextmanager
def descriptor(path: str | Path) -> Iterator[int]:
    """Open a file or a directory read-only."""
    handle = os.open(path, os.O_RDONLY)
    try:
        yield handle
    finally:
        os.close(handle)


@contextmanager
def staged(path: Path, data: bytes) -> Iterator[Path]:
    """Write and sync a temporary file beside `path` that only its owner can read. It is deleted unless renamed."""
    temporary = path.with_name(f".{path.name[:50]}.{os.urandom(8).hex()}")  # a name may have 255 bytes
    try:
        with open(temporary, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
            file.write(data)
            file.flush()
            system.sync(file.fileno())
        yield temporary
    finally:
        temporary.unlink(missing_ok=True)
