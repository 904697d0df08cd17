"""The thread in which OpenSSL computes TLS handshakes. OpenSSL releases the GIL, so the event loop runs meanwhile.

A step only computes with bytes that have arrived, so no client can make the thread wait. The thread runs as little
Python as possible, because the event loop stands still for that. It keeps the process's priority: with a lower one, it
could lose its core while it has the GIL.

It is no `ThreadPoolExecutor`, whose two futures and their locks would cost the event loop more than the rest of a step.
"""

from __future__ import annotations

import asyncio
import ssl
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from queue import SimpleQueue

from etcdpy.base.daemon_threads import start_thread
from etcdpy.base.golang.openssl import describe

Outcome = bool | str
"""Whether the handshake is complete, or the reason why it has failed."""
Report = Callable[[Outcome], None]


class HandshakeThread:
    """Takes steps in their order. `HandshakeQueue` limits their number."""

    def __init__(self) -> None:
        self._steps: SimpleQueue[tuple[ssl.SSLObject, Report] | None] = SimpleQueue()
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        """Does nothing if it runs already."""
        if self._thread is None:
            with suppress(RuntimeError):  # the system allows no more threads
                self._thread = start_thread("handshakes", partial(self._work, asyncio.get_running_loop()))

    def step(self, connection: ssl.SSLObject, report: Report) -> None:
        """Nobody may use the connection or its buffers until the event loop calls `report`. Without a thread, the
        event loop takes the step."""
        if self._thread is None:
            asyncio.get_running_loop().call_soon(report, _step(connection))
        else:
            self._steps.put((connection, report))

    def close(self) -> None:
        """Waits for the steps that have begun: at a process's exit, OpenSSL frees what they use."""
        if self._thread is not None:
            self._steps.put(None)
            self._thread.join()
            self._thread = None

    def _work(self, loop: asyncio.AbstractEventLoop) -> None:
        while step := self._steps.get():
            outcome = _step(step[0])
            try:
                loop.call_soon_threadsafe(step[1], outcome)
            except RuntimeError:  # the loop is closed
                return
            del step  # or an idle thread would keep the last connection


def _step(connection: ssl.SSLObject) -> Outcome:
    try:
        connection.do_handshake()
    except ssl.SSLWantReadError:
        return False
    except Exception as error:  # also MemoryError: the thread must go on
        return describe(error) or type(error).__name__
    return True
