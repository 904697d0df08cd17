"""A second event loop, for the work that must continue while the disk is frozen.

The agent writes its state, the roster and certificates synchronously, because their order matters after a crash. On a
frozen disk, any such write blocks the main loop. So DNS, the catalog, the registrar and the host's report run here,
with a client of their own. Code on this loop must not write files, and may only read the main loop's objects."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from time import monotonic
from typing import Final, Self, TypeVar

Result = TypeVar("Result")

HEARTBEAT_SECONDS: Final = 1.0
BLOCKED_SECONDS: Final = 10.0


class ServingThread:
    def __init__(self) -> None:
        self._stopping = asyncio.Event()
        self._stopped = Future[None]()
        self._beat_at = monotonic()

    async def __aenter__(self) -> Self:
        self._loop = asyncio.new_event_loop()
        self._beat()
        threading.Thread(target=self._serve, name="serving", daemon=True).start()
        return self

    async def __aexit__(self, *_: object) -> None:
        self._heartbeat.cancel()
        self.call(self._stopping.set)
        await asyncio.shield(asyncio.wrap_future(self._stopped))

    @property
    def is_main_loop_blocked(self) -> bool:
        return monotonic() > self._beat_at + BLOCKED_SECONDS

    def call(self, function: Callable[[], object]) -> None:
        """Schedule a function on the thread."""
        self._loop.call_soon_threadsafe(function)

    async def run(self, work: Callable[[], Awaitable[Result]]) -> Result:
        """Run the work on the thread. Unlike with `run_coroutine_threadsafe`, a cancellation waits for its cleanup."""
        started, finished = Future[asyncio.Future[Result]](), Future[asyncio.Future[Result]]()

        def start() -> None:
            task = asyncio.ensure_future(work())
            task.add_done_callback(finished.set_result)
            started.set_result(task)

        self.call(start)
        outcome = asyncio.wrap_future(finished)
        try:
            await asyncio.shield(outcome)
        except asyncio.CancelledError:
            self.call(lambda: started.result().cancel())
            await asyncio.shield(outcome)
            raise
        return outcome.result().result()

    def _beat(self) -> None:
        self._beat_at = monotonic()
        self._heartbeat = asyncio.get_running_loop().call_later(HEARTBEAT_SECONDS, self._beat)

    def _serve(self) -> None:
        try:
            with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
                runner.run(self._stopping.wait())
        finally:
            self._stopped.set_result(None)
