"""Keeps the registry's last known entries on disk, for an agent that starts while the cluster has no quorum.

The containers still run then, so stale names are better than none. But an old address may belong to another container
by now, so the saved entries are used only if the cluster doesn't deliver current ones promptly."""

from __future__ import annotations

import asyncio
import json
import logging
from contextlib import suppress
from typing import Final

from etcdpy.agent.directory import Directory
from etcdpy.agent.docker.cache_file import CacheFile
from etcdpy.agent.problems import best_effort
from etcdpy.registry.copy import Snapshot
from etcdpy.registry.loading import Loader

log = logging.getLogger(__name__)

FIRST_READ_SECONDS: Final = 1.0
STALE_SECONDS: Final = 10.0
"""A copy that follows the cluster is normally less than 3 s old."""
STALE: Final = "serving the last known entries, which are stale until the cluster responds"


class LastKnown:
    def __init__(self, directory: Directory) -> None:
        self.file = CacheFile(directory, directory.registry, "the last known entries", _encode)
        self._content = self.file.read()
        self._loader: Loader | None = None

    @property
    def staleness(self) -> str:
        """A note for `status`. Empty unless stale entries are being served."""
        return STALE if self._loader and self._loader.copy.age > STALE_SECONDS else ""

    async def restore(self, loader: Loader) -> bool:
        """Give the saved entries to a loader that can't read the store. Returns whether it needed and got them."""
        with suppress(TimeoutError):
            await asyncio.wait_for(loader.completed.wait(), FIRST_READ_SECONDS)
        if self._content and not loader.copy.is_complete:
            with best_effort("can't read the last known entries", ValueError, RecursionError):
                await loader.restore(_decode(self._content))
                return True
        return False

    async def maintain(self, loader: Loader) -> None:
        """Restore the loader's entries if necessary, and save them until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(
                self.file.keep_saving(lambda: loader.copy.snapshot() if loader.copy.is_complete else None)
            )
            if await self.restore(loader):
                self._loader = loader
                log.warning(STALE)
                await loader.completed.wait()
                log.info("the entries are current again")
            await loader.completed.wait()
            self._loader = loader


def _encode(snapshot: Snapshot) -> bytes:
    return json.dumps(snapshot).encode()


def _decode(content: bytes) -> Snapshot:
    snapshot = json.loads(content)
    if not isinstance(snapshot, dict) or not all(_is_directory(path, files) for path, files in snapshot.items()):
        raise ValueError("the file has an unknown format")
    return snapshot


def _is_directory(path: str, files: object) -> bool:
    """A key outside its directory would be served forever, because no read of the store replaces it."""
    return isinstance(files, dict) and all(
        key.startswith(f"{path}/") and isinstance(value, str) for key, value in files.items()
    )
