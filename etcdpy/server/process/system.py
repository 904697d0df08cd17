"""What differs between Linux and macOS for a process that serves connections."""

from __future__ import annotations

import fcntl
import mmap
import resource
import select
import socket
import sys
import termios
from typing import Final

MAX_DESCRIPTORS_ON_MACOS: Final = 10_240
"""OPEN_MAX. The hard limit there is "unlimited", but the kernel has a limit of its own, which is at least this one."""

TCP_NOTSENT_LOWAT: Final[int] = getattr(socket, "TCP_NOTSENT_LOWAT", 25)
"""A Python that was built with old headers of Linux, such as conda's, has no name for this option."""

_BYTES_ACKED: Final = slice(120, 128)
"""In Linux's `struct tcp_info`."""
_SO_NWRITE: Final = 0x1024
"""macOS's option for the bytes in the send buffer. The module `socket` has no name for it."""


def max_descriptors(hard_limit: int) -> int:
    """The highest soft limit that the kernel really grants."""
    if hard_limit == resource.RLIM_INFINITY:
        return MAX_DESCRIPTORS_ON_MACOS
    return hard_limit if sys.platform == "linux" else min(hard_limit, MAX_DESCRIPTORS_ON_MACOS)


def resident_bytes() -> int:
    """Where the kernel doesn't tell the present size, the largest so far."""
    try:
        with open("/proc/self/statm", "rb", buffering=0) as file:
            return int(file.read().split()[1]) * mmap.PAGESIZE
    except OSError:
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)


def send_progress(connection: socket.socket) -> tuple[int, int]:
    """The bytes in the kernel's send buffer. If there are any, also those that the other side has acknowledged so far,
    which are 0 for a Unix socket and on macOS. Raises OSError."""
    if not hasattr(socket, "TCP_INFO"):
        return connection.getsockopt(socket.SOL_SOCKET, _SO_NWRITE), 0
    unsent = int.from_bytes(fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4)), sys.byteorder)
    if not unsent or connection.family == socket.AF_UNIX:
        return unsent, 0
    info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _BYTES_ACKED.stop)
    return unsent, int.from_bytes(info[_BYTES_ACKED], sys.byteorder)


def has_hung_up(connection: socket.socket) -> bool:
    """Whether the other side has closed a connection that still has unread data. macOS can't tell."""
    if not hasattr(select, "POLLRDHUP"):
        return False
    poll = select.poll()
    poll.register(connection, select.POLLRDHUP)
    return bool(poll.poll(0))
