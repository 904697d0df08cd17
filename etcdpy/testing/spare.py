"""Provides a new member for each test. While a test runs, the member for the next test starts."""

from __future__ import annotations

import os
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from typing import Self

from etcdpy.testing.cluster import Cluster, running


class Spares:
    def __init__(self) -> None:
        self._process = os.getpid()
        self._thread = ThreadPoolExecutor(1)
        self._next = self._start()

    @contextmanager
    def take(self) -> Iterator[Cluster]:
        """Yields a member with an empty store, and ends it afterwards."""
        ready, self._next = self._next, self._start()
        cluster = ready.result()  # if it has failed, the next test gets another one
        running.add(cluster)
        try:
            yield cluster
        finally:
            cluster.__exit__()

    def _start(self) -> Future[Cluster]:
        return self._thread.submit(_start_unnoticed)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._process != os.getpid():  # a forked child has no thread that would finish the start
            return
        self._next.result().__exit__()
        self._thread.shutdown()


def _start_unnoticed() -> Cluster:
    """Starts a member whose log is not shown for a failed test, because no test uses it yet."""
    cluster = Cluster().__enter__()
    running.discard(cluster)
    return cluster
