"""The check "at rest": when all clients have gone, a member holds nothing for them.

A member's own work comes and goes: probes, snapshots, expiries. A leak stays. So each count must come down only once.
"""

from __future__ import annotations

import os
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path
from typing import Final

from tests.jepsen.verdict import PASSED, Verdict, violated
from tests.support.cluster import Member, eventually

SECONDS: Final = 75.0
"""After a partition, a connection may stay silent. A member closes it after a minute."""
PAUSE_SECONDS: Final = 0.1
IDLE_SAMPLES: Final = 5
OWN: Final = ("tasks", "descriptors")
"""A member needs some of these for itself and its peers."""
PINS_OF_A_HASH: Final = 2
"""The corruption check pins both stores, and may take minutes."""


class AtRest:
    """Create it before the first client comes. Raises OSError if the members don't connect to each other."""

    def __init__(self, members: Sequence[Member]) -> None:
        self._members = members
        self._hash_seconds: dict[Member, float] = {}
        eventually(
            lambda: all(connected_peers(member) == len(members) - 1 for member in members), "link between all members"
        )
        rounds = []
        for _ in range(IDLE_SAMPLES):
            time.sleep(PAUSE_SECONDS)
            rounds.append([self._held(member) for member in members])
        self._idle = {what: min(max(held[what] for held in one) for one in rounds) for what in OWN}

    def verdict(self, seconds: float = SECONDS) -> Verdict:
        deadline = time.monotonic() + seconds
        self._hash_seconds.clear()
        left: dict[Member, Counter[str]] = {}
        while busy := [member for member in self._members if left.get(member, True)]:
            for member in busy:
                with suppress(OSError, HTTPException):
                    surplus = self._held(member) - Counter(self._idle)
                    left[member] = left.get(member, surplus) & surplus
            if time.monotonic() > deadline:
                break
            time.sleep(PAUSE_SECONDS)
        if leaks := [_describe(member, surplus) for member, surplus in left.items() if surplus]:
            return violated(f"{seconds:g} s after the last client, {'; '.join(leaks)}")
        silent = [member.name for member in self._members if member not in left]
        return Verdict("void", f"no metrics from {', '.join(silent)}") if silent else PASSED

    def _held(self, member: Member) -> Counter[str]:
        descriptors, metrics = _descriptors(member), _metrics(member)
        hash_seconds = metrics["etcdpy_corruption_check_seconds_total"]
        is_hashing = hash_seconds > self._hash_seconds.get(member, hash_seconds)
        self._hash_seconds[member] = hash_seconds
        held = {
            "v2 watches": metrics["etcd_debugging_store_watchers"],
            "v3 watches": metrics["etcd_debugging_mvcc_watcher_total"],
            "watch streams": metrics["etcd_debugging_mvcc_watch_stream_total"],
            "waiting calls": metrics["grpc_server_started_total"] - metrics["grpc_server_handled_total"],
            "pending proposals": metrics["etcd_server_proposals_pending"],
            "reserved bytes": metrics["etcdpy_reserved_bytes"],
            "pins": metrics["etcdpy_store_pins"] - PINS_OF_A_HASH * is_hashing,
            "tasks": metrics["etcdpy_tasks"],
            "descriptors": descriptors,
        }
        return Counter({what: int(count) for what, count in held.items()})


def _describe(member: Member, surplus: Mapping[str, int]) -> str:
    return f"{member.name} still holds {', '.join(f'{count} {what}' for what, count in surplus.items())}"


def connected_peers(member: Member) -> float:
    return _metrics(member).get("etcd_network_active_peers", 0)


def _metrics(member: Member) -> dict[str, float]:
    """The sum of each metric over its labels."""
    response = member.request("GET", "/metrics")
    if response.status != 200:
        raise OSError(f"/metrics of {member.name} has status {response.status}")
    sums: dict[str, float] = {}
    for line in response.body.decode().splitlines():
        if not line.startswith("#"):
            series, _, value = line.rpartition(" ")
            name = series.partition("{")[0]
            sums[name] = sums.get(name, 0) + float(value)
    return sums


def _descriptors(member: Member) -> int:
    """The WAL has more files at one time than at another, so each of them may be open once."""
    targets = []
    for link in Path(f"/proc/{member.pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            targets.append(os.readlink(link))
    return len(targets) - len({one for one in targets if Path(one).parent.name == "wal" and os.path.exists(one)})
