"""Calls `fdatasync` in a C thread of the library caio.

A Python thread must wait for the global interpreter lock, which the event loop often holds, and each switch takes as
long as a short fsync. A C thread needs this lock only to report the result.

All functions that this thread calls must be compiled. For an interpreted one, Python maps a new stack after each fsync,
and unmaps it again, which interrupts the other processors. That made all writes a tenth slower.
"""

from __future__ import annotations

import errno
from collections.abc import Callable
from time import perf_counter
from typing import Any

from caio.thread_aio import Context, Operation

Flushed = Callable[[OSError | None], object]


class Flusher:
    """Syncs one file at a time. `observe` receives the duration of each fsync in seconds, in the C thread."""

    def __init__(self, observe: Callable[[float], None]) -> None:
        self._observe = observe
        self._context: Any = Context(max_requests=2, pool_size=1)
        self._operation: Any = None
        self._begun = 0.0
        self._flushed: Flushed

    def begin(self, handle: int, flushed: Flushed) -> None:
        """Begins `fdatasync(handle)`. At its end, `flushed` is called in the C thread with an error or None, and must
        not raise. The next call is allowed only after that."""
        self._flushed = flushed
        self._operation = operation = Operation.fdsync(handle)
        operation.set_callback(self._end)
        self._begun = perf_counter()
        self._context.submit(operation)

    def _end(self, result: int) -> None:
        self._observe(perf_counter() - self._begun)
        self._flushed(None if result == 0 else self._failure())

    def _failure(self) -> OSError:
        try:
            self._operation.get_value()
        except SystemError as error:  # caio reports only the error's text, not its number
            return OSError(errno.EIO, str(error))
        return OSError(errno.EIO, "fdatasync failed")

    def close(self) -> None:
        """Waits for a running fsync."""
        self._context.close()


class NoFlusher:
    """Reports success at once, for a member that does not use fsync."""

    def begin(self, handle: int, flushed: Flushed) -> None:
        flushed(None)

    def close(self) -> None:
        pass
