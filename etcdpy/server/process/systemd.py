"""Tells systemd whether the member is ready, for services with `Type=notify` (the protocol of sd_notify(3)).

As in etcd, a member is ready when it takes part in the cluster. So `systemctl restart` returns when the next member can
be restarted.
"""

from __future__ import annotations

import asyncio
import logging
import os
import socket
from collections.abc import Awaitable, Callable

from cluster.errors import ClusterError
from etcdpy.base.moved import logger_name

VARIABLE = "NOTIFY_SOCKET"
RETRY_SECONDS = 0.1

log = logging.getLogger(logger_name(__name__))


async def notify_when_ready(take_part: Callable[[], Awaitable[None]]) -> None:
    """`take_part` returns when this member has caught up with the cluster. While there is no majority, it raises
    `ClusterError`, and is called again. So this returns when the member is ready, also without systemd."""
    notify("STATUS=waiting for a majority of the members")
    while True:
        try:
            await take_part()
            break
        except ClusterError:
            await asyncio.sleep(RETRY_SECONDS)
    notify("READY=1\nSTATUS=takes part in the cluster")


def notify(state: str) -> None:
    """Does nothing if this process was not started by systemd."""
    address = os.environ.get(VARIABLE)
    if not address:
        return
    if address.startswith("@"):  # a name in the kernel, without a file
        address = "\0" + address[1:]
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as connection:
            connection.setblocking(False)
            connection.sendto(state.encode(), address)
    except OSError as error:
        log.warning("cannot notify systemd", extra={"fields": {"state": state, "reason": str(error)}})
