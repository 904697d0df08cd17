"""The keys of one block of a registration, and their removal: at the block's end, on SIGTERM, or by the client's
`close`."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from etcdpy.client.candidates import Candidates
from etcdpy.client.errors import ClientClosed, Unavailable
from etcdpy.client.flow import Flow, now
from etcdpy.registry.entry import REMOVE_SECONDS, Entry

if TYPE_CHECKING:
    from etcdpy.registry.v3.publication import Publication


class RegisteredKeys:
    """The keys of v2 and of v3 are removed at the same time. An entry that was never written needs no request."""

    def __init__(self, candidates: Candidates, entry: Entry, publication: Publication | None) -> None:
        self._candidates = candidates
        self._entry = entry
        self._publication = publication

    def disown(self) -> None:
        if self._publication:
            self._publication.end()

    def withdraw(self, timeout: float) -> Flow[None]:
        deadline = now() + timeout
        yield from self._entry.remove(timeout)
        if self._publication:
            yield from self._publication.await_removal(deadline - now())
        if now() >= deadline:
            raise Unavailable("no member answered in time", reasons={})

    def remove(self, seconds: float, run: Callable[[Flow[None]], None]) -> None:
        deadline = now() + seconds
        self.disown()
        with contextlib.suppress(ClientClosed):  # `close` removes the entry
            run(self._entry.remove(seconds))
        if self._publication:
            self._publication.remove(deadline - now())

    def end(self, run: Callable[[Flow[None]], None]) -> None:
        try:
            self.remove(REMOVE_SECONDS, run)
            self._candidates.forget(self)
        finally:
            self._leave()

    async def end_async(self, run: Callable[[Flow[None]], Awaitable[None]]) -> None:
        deadline = now() + REMOVE_SECONDS
        self.disown()
        try:
            with contextlib.suppress(ClientClosed):
                await run(self._entry.remove(REMOVE_SECONDS))
            if self._publication:
                await asyncio.to_thread(self._publication.remove, deadline - now())
            self._candidates.forget(self)
        finally:
            self._leave()

    def _leave(self) -> None:
        if self._publication:
            self._publication.leave()
