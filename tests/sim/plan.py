"""The decisions of a seed before the start: sizes, speeds, and the schedule of faults.

Each seed uses only some kinds of faults, and has its own sizes, so that rare combinations occur ("swarm testing"). Each
fault has its own random numbers, so leaving one out doesn't change the others.
"""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import NamedTuple

from cluster.replica import ReplicaConfig
from etcdpy.server.config.config import Config
from raft.config import Config as RaftConfig

MILLISECOND = 1_000_000
SECOND = 1000 * MILLISECOND


class Fault(NamedTuple):
    """`step` is the time of the fault. `number` identifies it in a shortened schedule, and is the seed of its random
    numbers."""

    number: int
    step: int
    kind: str


FAULTS = {
    "kill": 3,
    "power_cut": 4,
    "power_cut_all": 1,
    "crash_in_call": 8,
    "split": 4,
    "isolate_leader": 5,
    "strand_leaders": 3,
    "one_way": 4,
    "lossy": 2,
    "duplicating": 2,
    "slow_network": 2,
    "pause": 4,
    "pause_leader": 3,
    "wall_jump": 2,
    "fast_clock": 3,
    "fsync_error": 1,
    "write_error": 1,
    "disk_full": 1,
    "slow_disk": 2,
    "bit_rot": 2,
    "wiped_disk": 2,
    "older_copy": 2,
    "transfer": 4,
    "change_and_transfer": 2,
    "fail_snapshot": 1,
    "needless_snapshot": 2,
    "add_voter": 3,
    "add_learner": 2,
    "promote": 3,
    "remove": 4,
    "update": 2,
    "add_again": 1,
    "two_changes": 2,
    "heal": 3,
    "checkpoint": 6,
    "small_volume": 2,
    "rot_while_running": 1,
    "frozen_disk": 6,
    "all_disks_frozen": 1,
}


V3_EVERY = 3
"""The multiples of this seed also have clients of the v3 API."""

DATA_LOSS_EVERY = 7
DATA_LOSS_FAULTS = ["wiped_disk", "older_copy", "kill", "power_cut", "split", "transfer"]
"""A disk is lost only while the members are steady. So the multiples of `DATA_LOSS_EVERY` have only these faults."""


class Plan:
    def __init__(self, seed: int, steps: int) -> None:
        random = Random(f"{seed}/plan")
        self.steps = steps
        self.has_v3 = seed % V3_EVERY == 0
        self.members = random.choice((1, 2, 3, 3, 3, 3, 4, 5, 5, 7))
        self.tick_ns = 100 * MILLISECOND
        self.election_ticks = random.choice((5, 10, 10))
        self.request_timeout_ns = random.choice((2, 4, 7)) * SECOND
        self.segment_bytes = random.choice((8, 16, 64)) * 1024
        self.snapshot_count = random.choice((10, 30, 100))
        self.catch_up_entries = random.choice((3, 10, 50))
        self.log_memory_bytes = self.segment_bytes // 32 * self.catch_up_entries  # one entry, up to all of them
        self.history_capacity = random.choice((30, 100))
        self.max_message_bytes = random.choice((100, 1000, 1 << 20))
        self.max_inflight = random.choice((1, 4, 256))
        self.max_committed_bytes = random.choice((200, 1 << 20))
        self.delay_ns = random.choice(
            ((100_000, MILLISECOND), (MILLISECOND, 10 * MILLISECOND), (MILLISECOND, 60 * MILLISECOND))
        )
        self.disk_ns = random.choice(((100_000, MILLISECOND), (MILLISECOND, 8 * MILLISECOND)))
        self.loss = random.choice((0.0, 0.0, 0.01, 0.05))
        self.duplication = random.choice((0.0, 0.01, 0.1))
        self.stragglers = random.choice((0.0, 0.003, 0.02))
        self.clients = random.choice((3, 5, 8))
        self.think_ns = random.choice((20, 60)) * MILLISECOND
        self.keys = random.choice((2, 4))
        self.ttl_ns = random.choice((1, 2, 4)) * SECOND
        self.rate_ppm = random.choice((0, 200, 10_000))
        self.strict_reconfig = random.random() < 0.5
        self.promotes = random.random() < 0.5
        self.wall_skew_ns = random.choice((0, 1, 30)) * SECOND
        self.auto_rejoins = seed % DATA_LOSS_EVERY == 0 and seed % 3 != 0
        self.is_upgrade = random.random() < 0.6 and not self.auto_rejoins
        self.config = Config(
            election_timeout_ms=self.election_ticks * self.tick_ns // MILLISECOND,
            auto_compaction_mode="revision",
            auto_compaction_retention=(20, 0.0),
            corrupt_check_time=random.choice((0.2, 0.2, 2.0)),
        )
        self.max_unsaved_bytes = random.choice((2_000, 20_000, 1 << 20))
        self.faults = _schedule(Random(f"{seed}/faults"), steps, loses_data=seed % DATA_LOSS_EVERY == 0)

    @property
    def replica_config(self) -> ReplicaConfig:
        return ReplicaConfig(
            tick_seconds=self.tick_ns / SECOND,
            election_ticks=self.election_ticks,
            request_timeout_seconds=self.request_timeout_ns / SECOND,
            strict_reconfig=self.strict_reconfig,
            snapshot_count=self.snapshot_count,
        )

    def tuned(self, config: RaftConfig) -> RaftConfig:
        """Returns the config with low limits, so that short runs reach them."""
        return replace(
            config,
            max_entries_bytes_per_message=self.max_message_bytes,
            max_inflight_messages=self.max_inflight,
            max_committed_bytes_per_ready=self.max_committed_bytes,
        )


def _schedule(random: Random, steps: int, *, loses_data: bool) -> list[Fault]:
    kinds = [kind for kind in FAULTS if random.random() < 0.6] or ["kill"]
    if loses_data:
        kinds = DATA_LOSS_FAULTS
    weights = [FAULTS[kind] for kind in kinds]
    count = int(steps / random.choice((60, 120, 300)))
    at = sorted(random.randrange(100, max(101, steps)) for _ in range(count))
    drawn = random.choices(kinds, weights, k=count)
    return [Fault(number, step, kind) for number, (step, kind) in enumerate(zip(at, drawn, strict=True))]
