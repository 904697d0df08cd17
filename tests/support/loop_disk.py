"""A disk with simulated power cuts: ext4 in a file, on a loop device. This needs root.

A power cut is ext4's shutdown ioctl. All unsynced data is lost, and so is the part of the journal that is only in
memory. Afterwards, writes and syncs fail with EIO. Mounting the disk again replays the journal, like a boot.
"""

from __future__ import annotations

import enum
import fcntl
import os
import shutil
import struct
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

_FS_IOC_SHUTDOWN = 0x8004587D
_FIFREEZE, _FITHAW = 0xC0045877, 0xC0045878
_BUSY_SECONDS = 10.0
_GUARD = 'cat; exec 2>/dev/null; mountpoint -q "$0" && fsfreeze -u "$0"; umount -l "$0"; rmdir "$0" "${0%/*}"'
"""Waits until this process ends, in whatever way, and removes what it has left: the mount and the empty folders."""


class Cut(enum.IntEnum):
    """The effect of the power cut on the file system's journal."""

    JOURNAL_FLUSHED = 1  # unsynced file names survive, perhaps without their data
    JOURNAL_LOST = 2


class LoopDisk:
    """An empty ext4 file system with this size in MiB. It is mounted at `mount_point`, and its file is in the same
    directory."""

    def __init__(self, mount_point: Path, mebibytes: int) -> None:
        self.mount_point = mount_point
        self._image = mount_point.with_suffix(".img")
        with self._image.open("wb") as image:
            image.truncate(mebibytes << 20)
        _run("mkfs.ext4", "-q", "-F", "-m0", str(self._image))
        mount_point.mkdir(parents=True)
        self._guard = subprocess.Popen(
            ["/bin/sh", "-c", _GUARD, str(mount_point)], stdin=subprocess.PIPE, start_new_session=True
        )
        self.mount()

    def mount(self) -> None:
        # Only an explicit sync makes data durable, because ext4's regular commits are postponed.
        _run("mount", "-o", "loop,commit=300", str(self._image), str(self.mount_point))

    def cut(self, how: Cut) -> None:
        self._control(_FS_IOC_SHUTDOWN, how)

    @contextmanager
    def frozen(self) -> Iterator[None]:
        """Blocks all writes, as `fsfreeze` does before a volume snapshot."""
        self._control(_FIFREEZE)
        try:
            yield
        finally:
            self._control(_FITHAW)

    def _control(self, request: int, argument: int = 0) -> None:
        assert self.mount_point.is_mount(), "the request would reach the machine's own file system"
        root = os.open(self.mount_point, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.ioctl(root, request, struct.pack("I", argument))
        finally:
            os.close(root)

    def unmount(self) -> None:
        """Waits for processes with open files. They end soon, because they get EIO.

        A mount namespace that began meanwhile has a copy of the mount. It would keep the failed file system alive, and
        the next `mount` would get that one. Removing the folder ends such copies."""
        deadline = time.monotonic() + _BUSY_SECONDS
        while self.mount_point.is_mount():
            assert time.monotonic() < deadline, f"{self.mount_point} stays busy"
            if subprocess.run(["umount", str(self.mount_point)], capture_output=True, check=False).returncode:
                time.sleep(0.01)
        with suppress(OSError):
            self.mount_point.rmdir()
            self.mount_point.mkdir()

    def remove(self) -> None:
        self.unmount()
        self._guard.communicate()
        self._image.unlink()


@contextmanager
def loop_disks(mount_points: list[Path], mebibytes: int) -> Iterator[list[LoopDisk]]:
    disks: list[LoopDisk] = []
    try:
        for mount_point in mount_points:
            disks.append(LoopDisk(mount_point, mebibytes))
        yield disks
    finally:
        for disk in disks:
            disk.remove()


@contextmanager
def filled(disk: LoopDisk) -> Iterator[None]:
    """A file of another program takes all free space."""
    path = disk.mount_point / "of-another"
    with path.open("wb", buffering=0) as file:
        free = os.statvfs(disk.mount_point).f_bavail * os.statvfs(disk.mount_point).f_frsize
        with suppress(OSError):  # a member may have taken some of it meanwhile
            os.posix_fallocate(file.fileno(), 0, max(4096, free - (64 << 10)))
        file.seek(0, os.SEEK_END)
        with suppress(OSError):
            while True:
                file.write(bytes(4096))
    try:
        yield
    finally:
        path.unlink()


def why_impossible() -> str | None:
    """Returns the reason if this machine can't have such a disk."""
    if os.geteuid() != 0:
        return "only root can mount loop devices"
    if shutil.which("mkfs.ext4") is None:
        return "no `mkfs.ext4` on PATH (apt-get install e2fsprogs)"
    if not Path("/dev/loop-control").exists():
        return "this machine has no loop devices"
    return None


def _run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr.strip()}"
