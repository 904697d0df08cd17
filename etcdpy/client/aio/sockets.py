"""Opens a connection on any event loop."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable
from typing import Any, TypeVar

from etcdpy.base.names import aio
from etcdpy.client.endpoints import Endpoint
from etcdpy.client.http import ConnectionFailed
from etcdpy.client.sockets import adopt, failure_of, is_for_another_name
from etcdpy.client.tls import for_connection

P = TypeVar("P", bound=asyncio.BaseProtocol)


async def connect(
    make: Callable[[], P], endpoint: Endpoint, tls: ssl.SSLContext | None, seconds: float, alpn: str = ""
) -> tuple[P, socket.socket]:
    """Raises ConnectionFailed."""
    await asyncio.sleep(0)  # thousands of tasks may start in this turn of the loop, which is not the member's fault
    deadline = asyncio.get_running_loop().time() + seconds
    try:
        if not endpoint.is_tls:
            return await _open(make, endpoint, deadline)
        assert tls is not None
        tls, (*names, last) = for_connection(tls, endpoint, alpn)
        for name in names:
            try:
                return await _open(make, endpoint, deadline, ssl=tls, server_hostname=name)
            except ssl.SSLError as error:
                if not is_for_another_name(error):
                    raise
        return await _open(make, endpoint, deadline, ssl=tls, server_hostname=last)
    except TimeoutError:
        raise ConnectionFailed("no connection in time", sent=False, silent=True) from None
    except (OSError, ValueError) as error:
        raise failure_of(error, sent=False) from None


async def _open(make: Callable[[], P], endpoint: Endpoint, deadline: float, **tls: Any) -> tuple[P, socket.socket]:
    """Each step has its own timer for the deadline, so that the error tells whether DNS was the cause."""
    loop = asyncio.get_running_loop()
    if endpoint.path:
        plain = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    else:
        lookup = await aio.resolve(endpoint.host, deadline - loop.time())
        plain = await aio.connect(lookup, endpoint.port, deadline - loop.time(), endpoint.failed_addresses)
    async with asyncio.timeout_at(deadline):
        try:
            if endpoint.path:
                plain.setblocking(False)
                await loop.sock_connect(plain, endpoint.path)
            else:
                adopt(plain, endpoint)
        except BaseException:
            plain.close()
            raise
        if endpoint.path:
            return (await loop.create_unix_connection(make, sock=plain, **tls))[1], plain
        return (await loop.create_connection(make, sock=plain, **tls))[1], plain
