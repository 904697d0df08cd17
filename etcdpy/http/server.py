"""The server for HTTP/1.x on one port."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial
from typing import cast

from etcdpy.http import exchange
from etcdpy.http.app import App
from etcdpy.http.connection import Connection, Port
from etcdpy.http.direct import DirectRoutes

POLL_SECONDS = 0.005


class Server:
    """A protocol factory. Create it in the running event loop. With `clients`, its connections count as clients."""

    def __init__(self, app: App, direct: DirectRoutes | None = None, *, clients: bool = True) -> None:
        self.port = Port(partial(exchange.start, app), direct, app.date, app.cors_without_origin, clients)

    def __call__(self) -> asyncio.Protocol:
        return cast(asyncio.Protocol, Connection(self.port))

    async def shutdown(self, seconds: float) -> None:
        """Closes the idle connections. The others have `seconds` to finish their responses."""
        port = self.port
        port.is_stopping, port.spared = True, ()
        for connection in list(port.connections):
            connection.close_if_idle()
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while any(connection.is_open for connection in port.connections):  # noqa: ASYNC110
                    await asyncio.sleep(POLL_SECONDS)
        for connection in list(port.connections):
            connection.close()
