"""Ports for servers that a test starts later, or never."""

from __future__ import annotations

import itertools
import os
import random
import socket

_WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
_WORKERS = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
_OWN = range(12_400 + _WORKER, 22_000, _WORKERS)
"""Each process of pytest has its own. They are below the kernel's ephemeral ports, so no connection takes one,
and between those of the Procfile, so `make run` can start at any time."""
_PORTS = itertools.cycle(random.sample(_OWN, len(_OWN)))
_BLOCK = 20
_OWN_BLOCKS = range(23_000 + _BLOCK * _WORKER, 32_000, _BLOCK * _WORKERS)


def free_port() -> int:
    """It differs from those of earlier calls, which may not be in use yet."""
    return next(filter(_can_bind, _PORTS))


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]


def first_of_free_ports() -> int:
    """For a program that also takes the ports that follow."""
    return next(filter(_can_bind, random.sample(_OWN_BLOCKS, len(_OWN_BLOCKS))))


def _can_bind(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True
