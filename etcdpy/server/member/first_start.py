"""Refuses to begin a cluster with data that fills its quota, whether that was imported or restored.

etcd's quota counts its file, and ours the memory, which is several times as much for small values. So the flags that
worked with etcd could give a cluster that looks healthy, and fails at its first write. Before it has served, the
operator can still raise the quota without downtime. Afterwards, a member must open at any size, so that clients can
delete keys.
"""

from __future__ import annotations

import sys
from typing import Final

from cluster.storage.directory_file import Origin
from cluster.storage.durable import LAST_FIRST_INDEX, OpenedStorage
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.quota import quota_for

FULLEST_PERCENT: Final = 99
"""Of the quota. A fuller store would refuse its first writes."""


class QuotaTooSmall(Exception):
    """`str()` names the quota that is needed."""


def is_unused_restore(files: OpenedStorage) -> bool:
    """Whether the data came from a backup or from etcd, and the member has no entry of its own yet."""
    is_restored = files.directory_file is not None and files.directory_file.saved.origin == Origin.RESTORED
    return is_restored and files.storage.last_index <= LAST_FIRST_INDEX


def validate_size(state: StateMachine, quota: int, owner: str) -> None:
    """Raises QuotaTooSmall. `owner` says whose data it is, such as "etcd's"."""
    while state.v3.store.trim(sys.maxsize):  # a compaction may not have freed its memory yet
        pass
    used = state.used_bytes()
    if used * 100 > quota * FULLEST_PERCENT:
        raise QuotaTooSmall(
            f"{owner} data needs --quota-backend-bytes={quota_for(used)} or more: etcdpy counts its size in memory,"
            f" which is {used * 100 // quota} % of the present quota, and would refuse writes. Raise the quota, or"
            f" compact {owner} history first"
        )
