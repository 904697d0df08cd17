"""For the tests of the recipes: work in several threads, and waiting for the thread that refreshes a key."""

from __future__ import annotations

import threading
from collections.abc import Callable

from etcdpy.client import Client
from tests.support.cluster import eventually


def at_once(count: int, work: Callable[[int], None]) -> None:
    threads = [threading.Thread(target=work, args=(number,)) for number in range(count)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def wait_for_refreshes(etcd: Client, directory: str) -> None:
    """Waits until the TTL of the key below the directory was refreshed twice."""
    for _ in range(2):
        first = etcd.ls(directory)[0].expiration
        assert first is not None
        eventually(lambda first=first: (etcd.ls(directory)[0].expiration or first) > first, "refresh")  # type: ignore[misc]
