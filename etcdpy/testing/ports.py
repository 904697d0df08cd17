"""Free ports for members."""

from __future__ import annotations

import contextlib
import errno
import secrets
import socket
from collections.abc import Iterator

from etcdpy.testing.system import can_share_bound_port

HOST = "127.0.0.1"
NOT_EPHEMERAL = range(20_000, 32_768)
"""No kernel chooses one of these by itself."""
ATTEMPTS = 1000


@contextlib.contextmanager
def reserved_ports(count: int) -> Iterator[list[int]]:
    """Reserves free ports until the block ends. The kernel gives them to no other program, and no other test run takes
    them, even while the member is stopped."""
    reserve = _bind_without_listening if can_share_bound_port(HOST) else _lock_with_udp
    with contextlib.ExitStack() as stack:
        yield [reserve(stack) for _ in range(count)]


def _bind_without_listening(stack: contextlib.ExitStack) -> int:
    """A member can listen on the same port, because both sockets have SO_REUSEADDR."""
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind((HOST, 0))
    return int(holder.getsockname()[1])


def _lock_with_udp(stack: contextlib.ExitStack) -> int:
    """The TCP port stays free for the member. The UDP port with its number tells other test runs that it is taken."""
    lock = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
    for _ in range(ATTEMPTS):
        port = secrets.choice(NOT_EPHEMERAL)  # tests seed `random`, and equally in all workers
        with contextlib.suppress(OSError), socket.socket() as probe:
            probe.bind((HOST, port))
            lock.bind((HOST, port))
            return port
    raise OSError(errno.EADDRINUSE, f"no free port from {NOT_EPHEMERAL[0]} to {NOT_EPHEMERAL[-1]} on {HOST}")
