"""What differs between Linux and macOS for `cluster`. No other module of this package asks which system it runs on.

This module is not compiled, because mypyc turns the branches of other systems into errors.
"""

from __future__ import annotations

import errno
import fcntl
import os
import signal
import socket
import sys
from functools import cache
from typing import Final

_FULL_FSYNC: Final[int | None] = getattr(fcntl, "F_FULLFSYNC", None)
_ALL_USER_IDS: Final = [b"0", b"0", b"4294967295"]  # the `uid_map` outside of user namespaces
_REMOTE_FILE_SYSTEMS: Final = (b"fuse", b"nfs", b"cifs", b"smb", b"9p", b"virtiofs", b"ceph", b"lustre", b"afs")

FDATASYNC_IS_DURABLE: Final = _FULL_FSYNC is None and hasattr(os, "fdatasync")
"""False on macOS. There, a library that syncs for us, such as caio, leaves the data in the drive's cache."""

FORKS_SAFELY: Final = sys.platform == "linux" and hasattr(os, "waitid")
"""On macOS, the system's libraries may crash in a forked child, and nothing would end it together with its parent."""


def sync_data(handle: int) -> None:
    """Makes a file's content and size durable."""
    if FDATASYNC_IS_DURABLE and hasattr(os, "fdatasync"):
        os.fdatasync(handle)
    else:
        sync(handle)


def sync(handle: int) -> None:
    """Makes a file or directory durable. On macOS, `fsync` only hands the data to the drive, which may lose or reorder
    it, and F_FULLFSYNC flushes the drive's cache. Network volumes have only `fsync`."""
    if _FULL_FSYNC is not None:
        try:
            fcntl.fcntl(handle, _FULL_FSYNC)
            return
        except OSError as error:
            if error.errno not in (errno.ENOTSUP, errno.ENOTTY):
                raise  # after a real failure, a second sync could succeed without the data
    os.fsync(handle)


def refuse_if_open_elsewhere(handle: int) -> None:
    """Raises OSError if another process has the file open, and also where the system can't tell, as on macOS.

    Linux grants a write lease (fcntl(2)) only for a file that is open nowhere else."""
    if sys.platform != "linux" or not hasattr(fcntl, "F_SETLEASE"):
        raise OSError(errno.ENOTSUP, "this system has no file leases")
    # If another process opens the file during the lease, the kernel sends a signal. The default, SIGIO, would kill us.
    fcntl.fcntl(handle, fcntl.F_SETSIG, signal.SIGURG)
    fcntl.fcntl(handle, fcntl.F_SETLEASE, fcntl.F_WRLCK)
    fcntl.fcntl(handle, fcntl.F_SETLEASE, fcntl.F_UNLCK)


def may_use_reserved_blocks() -> bool:
    """ext4 reserves blocks for the host's root. In a user namespace, such as that of a rootless container, uid 0 is an
    ordinary user of the host."""
    return os.geteuid() == 0 and _has_user_ids_of_host()


@cache
def _has_user_ids_of_host() -> bool:
    try:
        with open("/proc/self/uid_map", "rb") as ids:
            return ids.read().split() == _ALL_USER_IDS
    except OSError:
        return False


def is_on_remote_file_system(path: str) -> bool:
    """Whether another program or machine serves the file, and so can block each access. Only Linux tells."""
    try:
        device = os.stat(path).st_dev
        number = b"%d:%d" % (os.major(device), os.minor(device))
        with open("/proc/self/mountinfo", "rb") as mounts:
            kinds = [line.partition(b" - ")[2] for line in mounts if line.split()[2] == number]
    except OSError:
        return False
    return any(kind.startswith(_REMOTE_FILE_SYSTEMS) for kind in kinds)


def wait_for_exit(pid: int) -> None:
    """Waits for a child process, which keeps its id until `os.waitpid`."""
    if sys.platform != "linux":
        raise OSError(errno.ENOTSUP, "forked children need Linux")
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)


def limit_unacknowledged_time(connection: socket.socket, milliseconds: int) -> None:
    """Lets the kernel close a connection whose data is not acknowledged in this time. macOS keeps its own timeout."""
    if hasattr(socket, "TCP_USER_TIMEOUT"):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, milliseconds)
