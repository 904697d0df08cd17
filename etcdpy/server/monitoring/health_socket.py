"""Tells the image's HEALTHCHECK whether the member reaches a majority, whatever its URLs, certificates and users are.

The member writes one line to each connection of an abstract Unix socket, which needs no writable folder. Run as a
program, this module prints that line."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import socket
import sys
from collections.abc import Awaitable, Callable

from etcdpy.base.moved import logger_name

VARIABLE = "ETCDPY_HEALTH_SOCKET"
"""The name of the socket. Without it, there is none."""
OK = "healthy"
MAJORITY_SECONDS = 2.0
RESPONSE_SECONDS = 10.0
RETRY_SECONDS = 1.0
HEALTHY, UNHEALTHY, NO_MEMBER = 0, 1, 3

log = logging.getLogger(logger_name(__name__))


async def serve_health(read: Callable[[], Awaitable[None]]) -> None:
    """`read` is a linearizable read. Serves one connection at a time, until it is cancelled."""
    if not os.environ.get(VARIABLE):
        return
    try:
        listening = socket.create_server(_address(), family=socket.AF_UNIX)
    except OSError as error:
        log.warning("cannot serve the container's health check", extra={"fields": {"reason": str(error)}})
        return
    with listening:
        listening.setblocking(False)
        while True:
            try:
                client, _ = await asyncio.get_running_loop().sock_accept(listening)
            except OSError:  # there is no descriptor left
                await asyncio.sleep(RETRY_SECONDS)
                continue
            with client, contextlib.suppress(OSError):
                client.send((await _health(read)).encode())


async def _health(read: Callable[[], Awaitable[None]]) -> str:
    from cluster.errors import ClusterError  # not in the program, which runs every few seconds

    try:
        async with asyncio.timeout(MAJORITY_SECONDS):
            await read()
    except (ClusterError, TimeoutError):
        return "the member reaches no majority of its cluster"
    return OK


def main() -> int:
    with socket.socket(socket.AF_UNIX) as member:
        member.settimeout(RESPONSE_SECONDS)
        try:
            member.connect(_address())
            line = member.recv(1024).decode() or "the member is stopping"
        except ConnectionRefusedError:
            return NO_MEMBER
        except OSError as error:
            line = f"the member doesn't respond: {error}"
    print(line)
    return HEALTHY if line == OK else UNHEALTHY


def _address() -> str:
    """Containers in one network share the abstract names, but each has its own mount namespace."""
    return f"\0{os.environ.get(VARIABLE, '')}-{os.stat('/proc/self/ns/mnt').st_ino}"


if __name__ == "__main__":
    sys.exit(main())
