"""Raises the limit for file descriptors, and reserves some of them for files, peers and probes.

Each client connection uses one descriptor. If clients took the last one, the log could not create its next file, and
the member would have to stop.
"""

from __future__ import annotations

import resource

from etcdpy.server.process.system import max_descriptors

RESERVED = 128


def raise_limit() -> None:
    """Raises the soft limit to the hard limit, as Go's runtime does. The soft limit is often 1024, or 256 on macOS,
    which only programs that use select(2) need."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != (most := max_descriptors(hard)):
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, hard))


def limit() -> int:
    """The process can have this many open descriptors."""
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def limit_for_clients() -> int:
    """The limit for connections on the client port."""
    return limit() - _reserved()


def limit_for_peers() -> int:
    """The limit for connections on the peer port. The remaining descriptors are for files."""
    return limit() - _reserved() // 2


def reserve_for_probes() -> int:
    """So many connections on the ports for metrics may be above the limit for clients. That leaves peers and files at
    least half of their descriptors."""
    return _reserved() // 4


def _reserved() -> int:
    return min(RESERVED, limit() // 4)
