"""Connects to whichever of a name's addresses accepts first ("Happy Eyeballs", RFC 8305).

A firewall that drops IPv6 gives no error, so a caller that tries the addresses in turn never gets to IPv4. Here, the
next attempt begins after a short delay or a failure, and the earlier ones go on. This module has the order, the delay,
and the blocking form. `aio.py` has the form for asyncio.
"""

from __future__ import annotations

import itertools
import os
import selectors
import socket
import time
from collections.abc import Sequence
from typing import Final

from etcdpy.base.names.resolver import Address, look_up

DELAY_SECONDS: Final = 0.25


def in_order(addresses: Sequence[Address], failed: Sequence[str] = ()) -> list[Address]:
    """The system's order, with IPv6 and IPv4 in turns. Addresses in `failed` come last, the latest at the very end: a
    host may accept connections although its server hangs."""
    families: dict[int, list[Address]] = {}
    for address in addresses:
        families.setdefault(address.family, []).append(address)
    in_turns = [address for turn in itertools.zip_longest(*families.values()) for address in turn if address]
    ranks = {host: rank for rank, host in enumerate(failed)}
    return sorted(in_turns, key=lambda address: ranks.get(address.host, -1))


def delay(addresses: Sequence[Address], seconds: float) -> float:
    """Shorter than usual if the last address would otherwise get no time."""
    return min(DELAY_SECONDS, seconds / (len(addresses) + 1))


def error_of(number: int) -> OSError:
    """For a race without a winner. 0 stands for its timeout."""
    return OSError(number, os.strerror(number)) if number else TimeoutError("timed out")


def connect(host: str, port: int, seconds: float, failed: Sequence[str] = ()) -> socket.socket:
    """Returns a socket whose timeout is `seconds`. The look-up and the connection together take no longer. Raises
    DnsError, another OSError, and ValueError for an invalid name."""
    deadline = time.monotonic() + seconds
    lookup = look_up(host, may_block=True)
    addresses = in_order(lookup.wait(seconds), failed)
    outcome = _race(addresses, port, deadline)
    if not isinstance(outcome, socket.socket):
        raise lookup.blame(error_of(outcome))
    outcome.settimeout(seconds)
    return outcome


def _race(addresses: list[Address], port: int, deadline: float) -> socket.socket | int:
    """The winner, or the last error number, or 0 after the deadline. It raises no error of a socket itself, so that
    the OSError of a program's signal handler is never taken for one."""
    waiting, failure, next_at = list(addresses), 0, 0.0
    pause = delay(addresses, deadline - time.monotonic())
    with selectors.DefaultSelector() as attempts:
        try:
            while waiting or attempts.get_map():
                now = time.monotonic()
                if waiting and now >= next_at:
                    refusal = _begin(attempts, waiting.pop(0), port)
                    failure, next_at = (failure or refusal, 0.0) if refusal else (failure, now + pause)
                    continue
                for attempt in _ended(attempts, (min(next_at, deadline) if waiting else deadline) - now):
                    failure, next_at = attempt.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR), 0.0
                    if not failure:
                        return attempt
                    attempt.close()
                if time.monotonic() >= deadline:
                    return 0
            return failure
        finally:
            for key in list(attempts.get_map().values()):
                attempts.unregister(key.data)
                key.data.close()


def _begin(attempts: selectors.BaseSelector, address: Address, port: int) -> int:
    """Returns the error number if the attempt fails at once, or 0."""
    attempt = None
    try:
        attempt = socket.socket(address.family, socket.SOCK_STREAM)  # fails on a kernel without IPv6
        attempts.register(attempt, selectors.EVENT_WRITE, attempt)
        attempt.setblocking(False)
        attempt.connect(address.with_port(port))
    except (BlockingIOError, InterruptedError):
        pass
    except OSError as error:
        if not error.errno:
            raise
        if attempt is not None:
            attempts.unregister(attempt).data.close()
        return error.errno
    return 0


def _ended(attempts: selectors.BaseSelector, seconds: float) -> list[socket.socket]:
    """At most one attempt that has succeeded or failed. It then belongs to the caller."""
    return [attempts.unregister(key.data).data for key, _ in attempts.select(max(seconds, 0.0))[:1]]
