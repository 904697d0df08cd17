"""What members use of the machine, together with their child processes: CPU time, memory and the disk."""

from __future__ import annotations

import contextlib
import os
import re
import threading
from collections.abc import Iterable, Iterator
from pathlib import Path

import psutil

from .errors import BenchError
from .servers import Member

MIB = 2**20

_LOOK_SECONDS = 0.25
_SECTOR_BYTES = 512


def cpu_seconds(members: Iterable[Member]) -> float:
    """The sum for the members, their running children, and those that have ended."""
    total = 0.0
    for member in members:
        for pid in (member.process.pid, *_children(member.process.pid)):
            with contextlib.suppress(psutil.NoSuchProcess):
                times = psutil.Process(pid).cpu_times()
                total += times.user + times.system + times.children_user + times.children_system
    return total


def main_thread_seconds(member: Member) -> float:
    """The CPU time of the first thread, in which etcdpy has its event loop."""
    pid = member.process.pid
    return int(Path(f"/proc/{pid}/task/{pid}/schedstat").read_text().split()[0]) / 1e9


def device_bytes(directory: Path) -> int:
    """The bytes that all processes have written to the device of `directory`, after a sync of what is pending.

    A process's own `write_bytes` counts a whole folio of the page cache for each small write.
    """
    os.sync()
    device = directory.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    if not counters.exists():
        raise BenchError(f"{directory} is not on a block device, so its bytes can't be counted")
    return int(counters.read_text().split()[6]) * _SECTOR_BYTES


class PeakMemory:
    """The most memory that one of `members` has needed. The list may change meanwhile.

    A member needs its resident pages, and those that its children don't share with it. After a fork, these are the
    pages that either side has copied. The kernel keeps the peak of the member itself, and the children are sampled.
    """

    def __init__(self, members: list[Member]) -> None:
        self._members = members
        self._lock = threading.Lock()
        self._peak = 0
        self.take_mib()

    def look(self) -> None:
        with self._lock:
            for member in self._members:
                pid = member.process.pid
                copied = sum(_bytes(child, "smaps_rollup", "Private_(?:Clean|Dirty)") for child in _children(pid))
                self._peak = max(self._peak, _bytes(pid, "status", "VmHWM"), _bytes(pid, "status", "VmRSS") + copied)

    def take_mib(self) -> float:
        """The peak since the last call."""
        self.look()
        with self._lock:
            for member in self._members:
                with contextlib.suppress(OSError):
                    Path(f"/proc/{member.process.pid}/clear_refs").write_text("5")  # resets VmHWM
            peak, self._peak = self._peak, 0
        return peak / MIB


@contextlib.contextmanager
def peak_memory(members: list[Member]) -> Iterator[PeakMemory]:
    """Samples in a thread until the block ends."""
    memory, ended = PeakMemory(members), threading.Event()

    def keep_looking() -> None:
        while not ended.wait(_LOOK_SECONDS):
            memory.look()

    thread = threading.Thread(target=keep_looking)
    thread.start()
    try:
        yield memory
    finally:
        ended.set()
        thread.join()


def _children(pid: int) -> list[int]:
    with contextlib.suppress(OSError):
        threads = os.listdir(f"/proc/{pid}/task")
        return [int(child) for thread in threads for child in _read(pid, f"task/{thread}/children").split()]
    return []


def _bytes(pid: int, file: str, fields: str) -> int:
    return 1024 * sum(map(int, re.findall(rf"^{fields}:\s+(\d+) kB", _read(pid, file), re.MULTILINE)))


def _read(pid: int, file: str) -> str:
    """Empty if the process has ended."""
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/{file}").read_text()
    return ""
