"""Waits for a look-up, and connects to its addresses, on any event loop."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import socket
from collections.abc import Callable, Sequence
from typing import TypeVar

from etcdpy.base.names.resolver import Address, DnsError, Lookup, look_up
from etcdpy.base.names.staggered import delay, error_of, in_order
from etcdpy.base.names.urls import Patience

T = TypeVar("T")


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


async def patiently(question: Callable[[], T], seconds: float | None = None) -> T:
    """Like `urls.patiently`, for a question that doesn't block."""
    patience = Patience(seconds)
    while True:
        try:
            return question()
        except DnsError as error:
            if (pause := patience.pause_after(error)) is None:
                raise
        await asyncio.sleep(pause)


async def connect(lookup: Lookup, port: int, seconds: float, failed: Sequence[str] = ()) -> socket.socket:
    """Returns a non-blocking socket to one of the addresses (`staggered.py`). Raises DnsError, and another OSError."""
    outcome = await _race(in_order(lookup.result(), failed), port, seconds)
    if not isinstance(outcome, socket.socket):
        raise lookup.blame(error_of(outcome))
    return outcome


async def _race(addresses: list[Address], port: int, seconds: float) -> socket.socket | int:
    """The winner, or the last error number, or 0 after the timeout. aiohappyeyeballs keeps exceptions instead, and so
    leaves a reference cycle for each failed attempt, which a member makes all day while a peer is down."""
    now = asyncio.get_running_loop().time
    deadline, pause = now() + seconds, delay(addresses, seconds)
    waiting, failure = list(addresses), 0
    attempts: set[asyncio.Task[socket.socket | int]] = set()
    try:
        while waiting or attempts:
            if waiting:
                attempts.add(asyncio.create_task(_attempt(waiting.pop(0), port)))
            timeout = min(pause, deadline - now()) if waiting else deadline - now()
            for attempt in (await asyncio.wait(attempts, timeout=timeout, return_when=asyncio.FIRST_COMPLETED))[0]:
                attempts.remove(attempt)
                if isinstance(outcome := attempt.result(), socket.socket):
                    return outcome
                failure = outcome
            if (waiting or attempts) and now() >= deadline:
                return 0
        return failure
    finally:
        for attempt in attempts:
            if not attempt.cancel() and not attempt.cancelled() and isinstance(late := attempt.result(), socket.socket):
                late.close()


async def _attempt(address: Address, port: int) -> socket.socket | int:
    """asyncio sets TCP_NODELAY only if the socket names its protocol."""
    try:
        with contextlib.ExitStack() as unless_connected:
            connection = unless_connected.enter_context(socket.socket(address.family, proto=socket.IPPROTO_TCP))
            connection.setblocking(False)
            await asyncio.get_running_loop().sock_connect(connection, address.with_port(port))
            unless_connected.pop_all()
    except OSError as error:
        return error.errno or errno.EIO
    return connection
