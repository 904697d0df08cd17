"""Waits for a look-up, and connects to its addresses, on any event loop."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Sequence

from aiohappyeyeballs import start_connection

from etcdpy.names.resolver import Address, Lookup, look_up
from etcdpy.names.staggered import delay, in_order


async def resolve(host: str, seconds: float) -> Lookup:
    """A look-up with addresses, after at most `seconds`. Raises DnsError, and ValueError for an invalid name."""
    lookup = look_up(host)
    if (patience := lookup.patience(seconds)) > 0:
        loop, finished = asyncio.get_running_loop(), asyncio.Event()

        def listener() -> None:
            with contextlib.suppress(RuntimeError):  # the loop has just been closed
                loop.call_soon_threadsafe(finished.set)

        lookup.listeners.add(listener)
        timer = loop.call_later(patience, finished.set)
        try:
            if not lookup.is_finished:
                await finished.wait()
        finally:
            timer.cancel()
            lookup.listeners.discard(listener)
    lookup.result()
    return lookup


async def connect(lookup: Lookup, port: int, seconds: float, failed: Sequence[str] = ()) -> socket.socket:
    """Returns a non-blocking socket to one of the addresses (`staggered.py`). Raises DnsError, and another OSError."""
    addresses = in_order(lookup.result(), failed)
    try:
        async with asyncio.timeout(seconds):
            return await _race(addresses, port, seconds)
    except OSError as error:
        if lookup.is_current:
            raise
        raise lookup.blame(error) from None


async def _race(addresses: list[Address], port: int, seconds: float) -> socket.socket:
    found = [(one.family, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", one.with_port(port)) for one in addresses]
    # The library would put the families in turns again, and so move an address that has failed to the front.
    return await start_connection(found, happy_eyeballs_delay=delay(addresses, seconds), interleave=0)
