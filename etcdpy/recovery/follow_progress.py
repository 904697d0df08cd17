"""How far a continuous backup has got, and its metrics. The agent imports this without the rest of the backup."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, NamedTuple

from etcdpy.recovery.moments import SECOND, now

if TYPE_CHECKING:
    from etcdpy.registry.monitoring import Metric


class FollowProgress(NamedTuple):
    current_at: int = 0
    """The last time that can be restored, or 0."""
    gaps: int = 0
    foreign_endpoints: int = 0
    histories: int = 0

    @property
    def lag_seconds(self) -> float:
        return (now() - self.current_at) / SECOND if self.current_at else math.inf

    def metrics(self) -> list[Metric]:
        from etcdpy.registry.monitoring import Metric  # a backup without metrics needs no HTTP server

        foreign = self.foreign_endpoints
        return [
            Metric("etcdpy_backup_lag_seconds", "Age of the last moment that can be restored.", self.lag_seconds),
            Metric("etcdpy_backup_gaps_total", "Times that the backup could not continue its log.", self.gaps),
            Metric("etcdpy_backup_foreign_endpoints", "Endpoints that are skipped for their other history.", foreign),
            Metric("etcdpy_backup_histories", "Histories in the folder. With several, a restore asks.", self.histories),
        ]
