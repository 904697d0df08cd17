"""Proposes a `Sync` command when keys have expired. Only the leader does this; the command deletes them on all
members."""

from __future__ import annotations

from typing import Any

from cluster.node import ClusterNode
from etcdpy.server.v2.commands import Sync
from etcdpy.server.v2.store.store import Store

REPEAT_TICKS = 10
"""A proposal without a result is repeated after this time. If a snapshot contains the entry, the result never
arrives."""


class Expiry:
    """The caller calls `check` at each tick. So a key expires at most one tick late, plus the time of a write."""

    def __init__(self, node: ClusterNode, store: Store) -> None:
        self._node = node
        self._store = store
        self._ticks_to_wait = 0

    def check(self) -> None:
        if self._ticks_to_wait:
            self._ticks_to_wait -= 1
        if self._ticks_to_wait or not self._node.is_leader:
            return
        deadline = self._store.next_deadline_ns()
        is_restored = self._store.stopped_ns is not None  # the TTLs of a restored backup go on with the first command
        if is_restored or (deadline is not None and deadline <= self._node.now_ns()):
            self._ticks_to_wait = REPEAT_TICKS
            self._node.propose(Sync(), self._done)

    def _done(self, result: Any) -> None:
        self._ticks_to_wait = 0
