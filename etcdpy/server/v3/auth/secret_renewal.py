"""Proposes a new secret for tokens: after a restore, and when the cluster has left version 0.2, whose backups contain
the secret."""

from __future__ import annotations

from typing import Final

from cluster.members.cluster_version import Version
from etcdpy.server.cluster_service import Node
from etcdpy.server.v3.auth.model import AuthState
from etcdpy.server.v3.auth.tokens import new_secret
from etcdpy.server.v3.commands import NewSecret

NEW_SECRET_SINCE: Final = Version(0, 3)

REPEAT_TICKS: Final = 10
"""A proposal without an effect is repeated after this time."""


class SecretRenewal:
    """The caller calls `check` at each tick."""

    def __init__(self, node: Node, state: AuthState) -> None:
        self._node = node
        self._state = state
        self._ticks_to_wait = 0

    def check(self) -> None:
        node, state = self._node, self._state
        if self._ticks_to_wait:
            self._ticks_to_wait -= 1
        elif state.needs_secret and node.is_leader and Version.parse(node.cluster_version) >= NEW_SECRET_SINCE:
            self._ticks_to_wait = REPEAT_TICKS
            node.propose(NewSecret(state.secret_number, new_secret()), lambda result: None)
