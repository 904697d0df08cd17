"""Ports for servers that a test starts later, or never."""

from __future__ import annotations

import atexit
from contextlib import ExitStack

from etcdpy.testing.ports import reserved_ports

KEPT = 20
"""The ports of this many calls stay reserved. No test needs more."""

_reservations: list[ExitStack] = []


def free_ports(count: int) -> list[int]:
    """Nothing listens on them, and no test in another process gets them."""
    _release(KEPT)
    _reservations.append(ExitStack())
    return _reservations[-1].enter_context(reserved_ports(count))


def free_port() -> int:
    return free_ports(1)[0]


@atexit.register
def _release(kept: int = 0) -> None:
    while len(_reservations) > kept:
        _reservations.pop(0).close()
