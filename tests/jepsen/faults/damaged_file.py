"""Flips a bit in a file of a running member, or deletes files. The member must write its state again.

Another member is behind at that moment, so that a leader reads its files. Afterwards, the member must start again:
after a clean stop if a bit was flipped, because it may not have read that, and otherwise after a kill. A member whose
files were deleted may also exit. Then it is replaced.
"""

from __future__ import annotations

import asyncio
import os
import random
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Any, ClassVar, Final

from tests.jepsen.cluster import Cluster, stop
from tests.jepsen.demands import demand_service
from tests.jepsen.fault import value_of
from tests.jepsen.faults.member import Membership, remove

DAMAGES: Final = (
    ("flip", "*.wal"),
    ("flip", "0*.snap"),
    ("delete", "*.wal"),
    ("delete", "0*.snap"),
    ("delete", "member"),
)
"""A snapshot's name begins with its term. `not-for-etcd.snap` is no snapshot."""
BEHIND_SECONDS: Final = 1.0
REPAIR_SECONDS: Final = 5.0


class DamagedFile(Membership):
    name: ClassVar[str] = "damaged-file"
    effect: ClassVar[str] = "a file that was damaged under a running member"
    promise: ClassVar[str] = "members recover"
    _is_deleted = False

    async def start(self, cluster: Cluster, draw: random.Random) -> dict[str, Any]:
        await cluster.wait_for_all()
        self._removed = victim = draw.choice([await cluster.leader_or_any(draw), draw.choice(cluster.members)])
        behind = draw.choice([member for member in cluster.members if member is not victim])
        (how, pattern), place = draw.choice(DAMAGES), draw.random()
        value = value_of([victim, behind], has_pids=True, damage=f"{how} {pattern}")
        behind.kill()
        await asyncio.sleep(BEHIND_SECONDS)
        self._is_deleted = how == "delete"
        with suppress(FileNotFoundError):  # the member has just replaced it
            newest = max(victim.data_dir.rglob(pattern))
            await (asyncio.to_thread(_delete, newest) if self._is_deleted else asyncio.to_thread(_flip, newest, place))
            self.had_effect |= victim.is_running
        behind.start()
        return value

    async def observe(self, cluster: Cluster) -> None:
        victim = self._removed
        with self.demanding():
            for member in cluster.members:
                if member is not victim or not self._is_deleted:
                    await demand_service(member)
            if self._is_deleted:
                await asyncio.sleep(REPAIR_SECONDS)
                if not victim.is_running:
                    return
                victim.kill()
            else:
                await stop(victim)
            victim.start()
            await demand_service(victim)

    async def stop(self, cluster: Cluster) -> None:
        if not self._removed.is_running:
            (self._removed.data_dir / "member").mkdir(exist_ok=True)
            await asyncio.to_thread(remove, cluster, self._removed)
            await super().stop(cluster)


def _delete(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path, ignore_errors=True)  # the member creates files meanwhile
    else:
        path.unlink()


def _flip(path: Path, place: float) -> None:
    """`place` is a share of the written bytes. The zeros after them are only reserved space."""
    with path.open("r+b") as file:
        written = file.read().rstrip(b"\0")
        offset = int(place * len(written))
        os.pwrite(file.fileno(), bytes([written[offset] ^ 1]), offset)
