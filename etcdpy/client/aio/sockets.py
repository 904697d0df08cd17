"""Opens a connection on any event loop. uvloop has no way of its own to leave an address that drops packets."""

from __future__ import annotations

import asyncio
import ipaddress
import socket
import ssl
from collections.abc import Callable, Sequence
from typing import Any, TypeVar

from etcdpy.client.endpoints import Endpoint
from etcdpy.client.http import ConnectionFailed
from etcdpy.client.sockets import addresses, failure_of, is_for_another_name, set_options
from etcdpy.client.tls import for_connection

P = TypeVar("P", bound=asyncio.BaseProtocol)


async def connect(
    make: Callable[[], P], endpoint: Endpoint, tls: ssl.SSLContext | None, seconds: float, alpn: str = ""
) -> tuple[P, socket.socket]:
    """Raises ConnectionFailed."""
    await asyncio.sleep(0)  # thousands of tasks may start in this turn of the loop, which is not the member's fault
    try:
        async with asyncio.timeout(seconds):
            if not endpoint.is_tls:
                return await _open(make, endpoint, seconds)
            assert tls is not None
            tls, (*names, last) = for_connection(tls, endpoint, alpn)
            for name in names:
                try:
                    return await _open(make, endpoint, seconds, ssl=tls, server_hostname=name)
                except ssl.SSLError as error:
                    if not is_for_another_name(error):
                        raise
            return await _open(make, endpoint, seconds, ssl=tls, server_hostname=last)
    except TimeoutError:
        raise ConnectionFailed("no connection in time", sent=False, silent=True) from None
    except (OSError, ValueError) as error:
        raise failure_of(error, sent=False) from None


async def _open(make: Callable[[], P], endpoint: Endpoint, seconds: float, **tls: Any) -> tuple[P, socket.socket]:
    loop = asyncio.get_running_loop()
    if endpoint.path:
        plain = await _connect_to(socket.AF_UNIX, endpoint.path)
        return (await loop.create_unix_connection(make, sock=plain, **tls))[1], plain
    failure = OSError("the name has no address")
    for family, address, share in addresses(endpoint, await _resolve(endpoint), seconds):
        try:
            async with asyncio.timeout(share):
                plain = await _connect_to(family, address)
        except OSError as error:
            failure = error
        else:
            return (await loop.create_connection(make, sock=plain, **tls))[1], plain
    raise failure


async def _resolve(endpoint: Endpoint) -> Sequence[Any]:
    try:
        ipaddress.ip_address(endpoint.host)
    except ValueError:
        return await asyncio.get_running_loop().getaddrinfo(endpoint.host, endpoint.port, type=socket.SOCK_STREAM)
    return socket.getaddrinfo(endpoint.host, endpoint.port, type=socket.SOCK_STREAM)  # a number needs no thread


async def _connect_to(family: int, address: Any) -> socket.socket:
    connection = socket.socket(family, socket.SOCK_STREAM)
    try:
        connection.setblocking(False)
        set_options(connection)
        await asyncio.get_running_loop().sock_connect(connection, address)
    except BaseException:
        connection.close()
        raise
    return connection
