"""The sizes of a full run, and of a quick run of less than two minutes."""

from __future__ import annotations

from typing import NamedTuple

VALUE_BYTES = 100
KEYS = 1_000
"""The number of different keys in the load."""

WATCHERS = 1_000
PAUSE_MS = 10
"""Between the puts of the caller who pauses."""
PACE = 5_000
V3_PACE = 2_000
"""Writes per second while snapshots are created. etcd's gateway to the v3 API can't do more."""


class Scale(NamedTuple):
    """The sizes of one run. `seconds` is the length of each load."""

    name: str
    rounds: int
    seconds: int
    connections: tuple[int, ...]
    fan_out_writes: int
    stored: tuple[int, ...]
    """The numbers of stored keys at which memory and write rate are measured, before the restart."""
    most_stored: int
    snapshot_count: int
    paced_seconds: int
    """The shortest time of the paced load. It continues until every member has created a snapshot."""
    paced_seconds_limit: int
    """The longest time of the paced load."""
    waits: bool
    """Whether each part waits until the disk has finished the work of the last one (`quiet.py`)."""
    objects: int
    """The number of large objects."""
    object_seconds: int
    """The shortest time of each rate of updates to them."""
    object_flags: tuple[str, ...]
    constant_mib: int
    """The size of the store whose disk space is measured."""

    @property
    def restart_keys(self) -> int:
        """The number of stored keys for the restart and for the snapshots under load."""
        return self.stored[-1]


FULL = Scale(
    name="full",
    rounds=3,
    seconds=4,
    connections=(1, 16, 64, 256),
    fan_out_writes=15,
    stored=(1_000, 100_000, 250_000, 500_000),
    most_stored=1_000_000,
    snapshot_count=10_000,
    paced_seconds=15,
    paced_seconds_limit=150,
    waits=True,
    objects=200_000,
    object_seconds=30,
    object_flags=(),
    constant_mib=100,
)

QUICK = Scale(
    name="quick",
    rounds=1,
    seconds=1,
    connections=(1, 64, 256),
    fan_out_writes=5,
    stored=(1_000, 20_000),
    most_stored=40_000,
    snapshot_count=2_000,
    paced_seconds=2,
    paced_seconds_limit=6,
    waits=False,
    objects=10_000,
    object_seconds=3,
    object_flags=("--snapshot-count=2000",),
    constant_mib=10,
)
