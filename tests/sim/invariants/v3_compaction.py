"""Compaction in the v3 API (etcd, tests/robustness/model): a range at the compacted revision or a later one returns the
keys that the events up to there give, however much memory the member has freed. An earlier one is refused."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from cluster.state_machine import Position
from etcdpy.server.v3.commands import Range
from etcdpy.server.v3.errors import RequestError

from .v3_watches import V3Watches

READ_EVERY = 4


class V3Compaction:
    def __init__(self, watch: Any) -> None:
        self._watch = watch

    def v3_applied(self, member: Any, commands: Sequence[Any], position: Position) -> None:
        store = member.v3.store
        compacted = store.keys.compacted
        if position.raft_index % READ_EVERY or compacted < 2:
            return
        for revision in (compacted - 1, compacted, (compacted + store.revision) // 2):
            try:
                found = {record.key: record.value for record in store.range(Range(b"a", b"z", 0, revision)).records}
            except RequestError:
                found = None
            expected = None if revision < compacted else self._watch.get(V3Watches).values_at(revision)
            if found != expected:
                text = f"{member} reads {found} at revision {revision}, not {expected}; {compacted} is compacted"
                self._watch.world.fail("v3 compaction", text)
