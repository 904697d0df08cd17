"""Logs the changes of the cluster's state: leader, members, version, alarms, compactions and authentication.

It compares the state with what it saw last, so the code that changes the state contains no log calls. It begins to
compare when the member has caught up. Before that, it replays old entries, from its own WAL or from the leader, and
these are no events. Only the leader is reported from the start.

An expired lease leaves nothing to compare, so the state machine reports it (`expiry_log.py`). The same rule holds.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Any

from cluster.members.membership import Member
from cluster.node import ClusterNode
from etcdpy.base.moved import logger_name
from etcdpy.server.member.expiry_log import ExpiryLog
from etcdpy.server.member.state_machine import StateMachine
from etcdpy.server.v3.state_machine import alarm_name

log = logging.getLogger(logger_name(__name__))


class Events:
    """Call `check` after each change, `begin` when the member has caught up, and then `ready`."""

    def __init__(self, node: ClusterNode, state: StateMachine) -> None:
        self.expiries = ExpiryLog()
        self._node = node
        self._state = state
        self._has_begun = False
        self._lead = self._term = 0
        self._remember()

    def begin(self) -> None:
        self._check_leader()
        self._remember()
        self._has_begun = True
        self._begin_expiries()
        self._log_alarms(logging.WARNING, "alarm is active", self._alarms)

    def _begin_expiries(self, failure: Exception | None = None) -> None:
        if failure is None:
            self._state.v3.on_expiry = self.expiries.add

    def ready(self) -> None:
        """Tools wait for etcd's words in this line, and for its field `status`."""
        _log(
            logging.INFO,
            "ready to serve client requests",
            status="SERVING",
            cluster_version=self._version,
            members=len(self._members),
            revision=self._state.v3.store.revision,
            authentication=",".join(api for api, is_on in zip(("v2", "v3"), self._auth, strict=True) if is_on) or "off",
        )

    def check(self) -> None:
        self._check_leader()
        if self._has_begun and self._summary() != self._seen:
            self._log_changes()

    def _summary(self) -> tuple[object, ...]:
        """Cheap, because every write waits for it."""
        v2, v3 = self._state.v2, self._state.v3
        versions = self._node.membership.version, self._node.cluster_version
        return versions, v3.store.keys.compacted, v2.auth.enabled, v3.auth.enabled, *v3.alarms

    def _remember(self) -> None:
        v2, v3 = self._state.v2, self._state.v3
        self._seen = self._summary()
        self._members = {member.id: member for member in self._node.membership.members}
        self._version = self._node.cluster_version
        self._alarms = set(v3.alarms)
        self._compacted = v3.store.keys.compacted
        self._auth = v2.auth.enabled, v3.auth.enabled

    def _log_changes(self) -> None:
        members, alarms, compacted, auth = self._members, self._alarms, self._compacted, self._auth
        if self._node.cluster_version != self._version:
            _log(logging.INFO, "the cluster has a new version", version=self._node.cluster_version)
        self._remember()
        for member_id in sorted(members.keys() | self._members.keys()):
            _log_member(members.get(member_id), self._members.get(member_id))
        self._log_alarms(logging.WARNING, "alarm raised", self._alarms - alarms)
        self._log_alarms(logging.INFO, "alarm disarmed", alarms - self._alarms)
        if self._compacted > compacted:
            _log(logging.INFO, "compaction", revision=self._compacted, current_revision=self._state.v3.store.revision)
        for api, was_on, is_on in zip(("v2", "v3"), auth, self._auth, strict=True):
            if is_on and not was_on:
                _log(logging.INFO, "authentication enabled", api=api)
            elif was_on and not is_on:
                _log(logging.WARNING, "authentication disabled", api=api)

    def _check_leader(self) -> None:
        lead, term = self._node.lead, self._node.term
        if lead == self._lead and (term == self._term or not lead):
            return
        if lead:
            _log(logging.INFO, "leader elected", **self._named(lead), term=term)
        else:
            _log(logging.WARNING, "leader lost", **self._named(self._lead), term=self._term)
        self._lead, self._term = lead, term
        if self._node.is_leader:  # it may end a lease before `begin`, and then no member would log that
            self._node.as_leader(self._begin_expiries)

    def _log_alarms(self, level: int, message: str, alarms: Iterable[tuple[int, int]]) -> None:
        for member_id, kind in sorted(alarms):
            _log(level, message, alarm=alarm_name(kind), **self._named(member_id))

    def _named(self, member_id: int) -> dict[str, str]:
        """A leader that has removed itself is only among the remembered members."""
        member = self._node.membership.get(member_id) or self._members.get(member_id)
        return {"name": member.name if member else "", "member": f"{member_id:x}"}


def _log_member(before: Member | None, after: Member | None) -> None:
    member = after or before
    assert member is not None
    fields = {"name": member.name, "member": f"{member.id:x}", "peer_urls": ",".join(member.peer_urls)}
    if before is None:
        _log(logging.INFO, "member added", **fields, learner=member.is_learner)
    elif after is None:
        _log(logging.INFO, "member removed", **fields)
    else:
        if before.is_learner and not after.is_learner:
            _log(logging.INFO, "member promoted", **fields)
        if before.peer_urls != after.peer_urls:
            _log(logging.INFO, "member updated", **fields)


def _log(level: int, message: str, **fields: Any) -> None:
    log.log(level, message, extra={"fields": fields}, stacklevel=2)
