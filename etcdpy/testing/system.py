"""What differs between Linux, macOS and Windows. Every system can import this module."""

from __future__ import annotations

import socket
import sys


def require_unix() -> None:
    """Raises OSError on Windows, where no member can run."""
    if sys.platform == "win32":
        raise OSError("etcdpy's fixtures and test clusters need Linux, macOS or WSL")


def can_share_bound_port(host: str) -> bool:
    """Whether a server can listen on a port that another socket has bound, if both have SO_REUSEADDR. Linux allows
    that, and macOS does not."""
    with socket.socket() as first, socket.socket() as second:
        for each in (first, second):
            each.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        first.bind((host, 0))
        try:
            second.bind(first.getsockname())
        except OSError:
            return False
    return True
