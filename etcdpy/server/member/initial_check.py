"""A member that has started asks the leader for a comparison of hashes, until it gets a verdict.

By default it serves clients meanwhile. With etcd's `InitialCorruptCheck`, it waits for the verdict, and exits if its
data differs from the majority's. As in etcd, it doesn't wait if there is nobody to compare with.
"""

from __future__ import annotations

import logging
from typing import Any, Final

from cluster.calls import Respond
from cluster.node import ClusterNode
from cluster.process.runtime import Runtime
from etcdpy.base.moved import logger_name
from etcdpy.server.config.config import Config
from etcdpy.server.member.corruption_check import COMPARE, POLL_TICKS, UNKNOWN_MEMBER, VERDICT, can_compare
from etcdpy.server.member.hasher import Hasher

log = logging.getLogger(logger_name(__name__))

LONGEST_WAIT_SECONDS: Final = 30.0
LONELY_ELECTION_TIMEOUTS: Final = 3
"""So long, clients wait for a member that has no leader or no peer."""


class DataDiffers(Exception):
    """This member must stop."""


class InitialCheck:
    """`compared_at` is the Unix time of the last verdict, or 0."""

    def __init__(self, node: ClusterNode, hasher: Hasher, config: Config, runtime: Runtime) -> None:
        self.compared_at = 0.0
        self.hasher = hasher
        self._node = node
        self._runtime = runtime
        self._is_pending = config.initial_corrupt_check is not False
        self._is_strict = config.initial_corrupt_check is True
        self._must_stop = False
        self._retry_seconds = 2 * POLL_TICKS * config.heartbeat_interval_ms / 1000
        self._lonely_seconds = LONELY_ELECTION_TIMEOUTS * config.election_timeout_ms / 1000
        self._committed_at_start = node.raft_index
        self._replayed_at: float | None = None
        self._asked_at = float("-inf")
        node.calls.serve(VERDICT, self._serve)

    @property
    def holds_clients(self) -> bool:
        if not (self._is_strict and self._is_pending):
            return self._must_stop
        if self._replayed_at is None:
            return True
        limit = LONGEST_WAIT_SECONDS if self._has_company() else self._lonely_seconds
        return can_compare(self._node) and self._runtime.monotonic() - self._replayed_at < limit

    def tick(self) -> None:
        """Raises DataDiffers."""
        node = self._node
        if self._must_stop:
            raise DataDiffers(
                f"{node.status.member_id:x} found data inconsistency with peers: run `etcdpyctl member rebuild`"
            )
        if not self._is_pending or node.status.applied_index < self._committed_at_start:
            return
        now = self._runtime.monotonic()
        if self._replayed_at is None:
            self._replayed_at = now
        quiet_since = self._asked_at if self.holds_clients else max(self._asked_at, self.hasher.asked_at)
        if now - quiet_since > self._retry_seconds and self._has_company() and can_compare(node):
            self._asked_at = now
            node.read_index(self._ask)

    def _has_company(self) -> bool:
        return bool(self._node.lead) and len(self._node.reachable()) > 1

    def _ask(self, failure: Exception | None) -> None:
        """This member has caught up, so it delays no round."""
        node = self._node
        if failure is None and node.lead and self._is_pending:
            node.calls.call(node.lead, COMPARE, (node.status.member_id, self.holds_clients), lambda response: None)

    def _serve(self, wrong: Any, respond: Respond) -> None:
        respond(None)
        if not self.hasher.has_finished:  # the verdict is about this member's last run
            return
        self.compared_at = self._runtime.wall_ns() / 1e9
        is_wrong = self._node.status.member_id in wrong
        if self._is_pending and self._is_strict:
            self._must_stop = is_wrong
            if not is_wrong and UNKNOWN_MEMBER not in wrong:
                log.info("initial corruption checking passed; no corruption")
        self._is_pending = False
