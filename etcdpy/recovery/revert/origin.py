"""Tells whether a backup is from the cluster that a revert writes to.

The ids of members come from their URLs, so a cluster that was emptied or restored has the same ones. The id of the
history decides. Only etcd, its snapshots and releases before 0.7 have none, and there the members must do.
"""

from __future__ import annotations

from contextlib import suppress
from typing import NamedTuple

from etcdpy.base.protocol.history import HISTORY_HEADER, HISTORY_QUERY
from etcdpy.client import Client, EtcdError
from etcdpy.client.http import Request


class Origin(NamedTuple):
    """Each field is empty if it is unknown."""

    history: int = 0
    members: frozenset[int] = frozenset()

    def difference_from(self, cluster: Origin) -> str:
        """Why this backup is not the cluster's, or an empty text."""
        if self.history and cluster.history:
            text = f"it has the history {self.history:016x}, and the cluster has {cluster.history:016x}"
            return text if self.history != cluster.history else ""
        are_others = self.members and cluster.members and self.members.isdisjoint(cluster.members)
        return "it has none of these members" if are_others else ""


def read_history(etcd: Client) -> int:
    """The id of the running cluster's history, or 0. It needs no rights."""
    with suppress(EtcdError, ValueError):
        response = etcd.run(etcd.session.ask(Request("GET", f"/version?{HISTORY_QUERY}", anonymous=True)))
        return int(response.headers.get(HISTORY_HEADER.lower().encode(), b"0"), 16)
    return 0
