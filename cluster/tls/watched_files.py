"""Notices changes of the TLS files, without letting another program stop the event loop.

On a local disk, a `stat` takes microseconds, and is called directly. On NFS or FUSE, as with a volume of secrets, it
takes as long as their server likes. There, a thread checks and reloads. If it takes longer than `PATIENCE_SECONDS`, the
loaded files stay in use, and nobody waits again until a check has been quick.
"""

from __future__ import annotations

import contextlib
import os
import threading
import time
from collections.abc import Callable, Sequence
from typing import Final

from cluster.process.logs import get_logger
from cluster.process.system import is_on_remote_file_system

PATIENCE_SECONDS: Final = 0.1

log = get_logger(__name__)


class WatchedFiles:
    def __init__(self, paths: Sequence[str]) -> None:
        self._paths = paths
        self._seen = tuple(map(_signature, paths))
        self._is_remote = any(map(is_on_remote_file_system, paths))
        self._thread: threading.Thread | None = None
        self._is_slow = False

    def if_changed(self, reload: Callable[[], None]) -> None:
        """Calls `reload` if a file has changed since the last time, perhaps in another thread."""
        if not self._is_remote:
            self._compare(reload)
        elif self._thread is None or not self._thread.is_alive():
            with contextlib.suppress(RuntimeError):  # at the limit of threads, the next handshake tries again
                self._compare_in_thread(reload)

    def _compare(self, reload: Callable[[], None]) -> None:
        signatures = tuple(map(_signature, self._paths))
        if signatures != self._seen:
            self._seen = signatures
            reload()

    def _compare_in_thread(self, reload: Callable[[], None]) -> None:
        def compare() -> None:
            begun = time.monotonic()
            self._compare(reload)
            self._is_slow = time.monotonic() - begun > PATIENCE_SECONDS

        was_slow = self._is_slow
        self._thread = threading.Thread(target=compare, name="tls-files", daemon=True)
        self._thread.start()
        self._thread.join(0 if was_slow else PATIENCE_SECONDS)
        if self._thread.is_alive() and not was_slow:
            log.warning(
                "the file system of the TLS files is slow, the loaded ones stay in use until it responds",
                extra={"fields": {"files": ",".join(self._paths)}},
            )


def _signature(path: str) -> tuple[int, ...]:
    """A value that changes when the file is replaced or written. Empty if there is no file."""
    try:
        found = os.stat(path)
    except OSError:
        return ()
    return found.st_dev, found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns
