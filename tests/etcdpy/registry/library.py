"""`Registration` and `Discovery`, or the classes for asyncio that look like them."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from etcdpy.client import AsyncClient, Client
from etcdpy.registry import AsyncDiscovery, AsyncRegistration, Discovery, Registration
from tests.etcdpy.client.asyncio_facade import Facade, Loop

ADDRESS = "127.0.0.1"


class Library:
    """With a loop, the classes for asyncio run in it."""

    def __init__(self, endpoints: list[str], loop: Loop | None, **options: Any) -> None:
        self._loop = loop
        self._client: Any = AsyncClient(endpoints, **options) if loop else Client(endpoints, **options)
        self.client: Client = Facade(loop, self._client) if loop else self._client  # type: ignore[assignment]

    def register(self, name: str, port: int, **arguments: Any) -> Registration:
        """The checks run every 0.1 s and may be slow, unless the test says otherwise."""
        given: dict[str, Any] = {"address": ADDRESS, "interval": 0.1, "timeout": 20} | arguments
        if self._loop is None:
            return Registration(self._client, name, port=port, **given)
        made = AsyncRegistration(self._client, name, port=port, **given)
        return Facade(self._loop, made)  # type: ignore[return-value]

    def discover(self, name: str | None = None, **arguments: Any) -> Discovery:
        if self._loop is None:
            return Discovery(self._client, name, **arguments)
        return Facade(self._loop, AsyncDiscovery(self._client, name, **arguments))  # type: ignore[return-value]


@contextmanager
def libraries(kind: str, endpoints: list[str], **options: Any) -> Iterator[Library]:
    """`kind` is "blocking" or "asyncio"."""
    with ExitStack() as stack:
        loop = Loop() if kind == "asyncio" else None
        if loop:
            stack.callback(loop.close)
        library = Library(endpoints, loop, **options)
        stack.callback(library.client.close)
        yield library


@contextmanager
def listening(port: int = 0) -> Iterator[int]:
    """A TCP port that accepts connections."""
    with socket.create_server((ADDRESS, port)) as server:
        yield server.getsockname()[1]
