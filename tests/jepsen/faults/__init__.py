"""The faults. Each is one module."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from tests.jepsen.fault import Fault
from tests.jepsen.faults.auto_rejoin import AutoRejoin
from tests.jepsen.faults.blocked_log import BlockedLog
from tests.jepsen.faults.clock import Clock
from tests.jepsen.faults.damaged_file import DamagedFile
from tests.jepsen.faults.disk_full import DiskFull
from tests.jepsen.faults.dns import Dns
from tests.jepsen.faults.io_error import IoError
from tests.jepsen.faults.kill import Kill
from tests.jepsen.faults.lossy import Lossy
from tests.jepsen.faults.member import Membership
from tests.jepsen.faults.partition import Partition
from tests.jepsen.faults.pause import Pause
from tests.jepsen.faults.planned_stop import PlannedStop
from tests.jepsen.faults.power_cut import PowerCut
from tests.jepsen.faults.restart import Restart
from tests.jepsen.faults.slow import Slow
from tests.jepsen.faults.slow_disk import SlowDisk
from tests.jepsen.faults.small_volume import SmallVolume
from tests.jepsen.faults.wiped_disk import WipedDisk

_ALL: Final = (
    Kill,
    Pause,
    Partition,
    Slow,
    Lossy,
    Clock,
    DiskFull,
    IoError,
    PowerCut,
    BlockedLog,
    Membership,
    Restart,
    WipedDisk,
    SmallVolume,
    DamagedFile,
    PlannedStop,
    Dns,
    SlowDisk,
    AutoRejoin,
)
FAULTS: Final[Mapping[str, type[Fault]]] = {fault.name: fault for fault in _ALL}
"""By name, as in the history."""
