"""Finds out before the first write whether a revert fits into the store's quota.

A revert adds versions, and frees none. For example, a prefix that fills 60 % of the quota still does so after its
deletion, and its return would need 120 %. The revert would stop halfway, and the alarm NOSPACE would stop all writers.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Final, NamedTuple

from etcdpy.client import Client, EtcdError
from etcdpy.client.derived import v3_client_like
from etcdpy.client.http import Request
from etcdpy.client.v3 import Item
from etcdpy.recovery.revert.plan import Change, Entry

KEY_BYTES: Final = 130
VERSION_BYTES: Final = 170
NODE_BYTES: Final = 240
DEADLINE_BYTES: Final = 180
"""What the stores count besides names and values. A client may lack the server's packages, so a test compares them."""
FULLEST_PERCENT: Final = 99
"""The rest is for the other writers."""
COMFORTABLE_PERCENT: Final = 80

_PAGE_BYTES: Final = 4096
_FILLED_BYTES: Final = _PAGE_BYTES * 9 // 10
_RECORD_BYTES: Final = 70
_WITH_BRANCHES: Final = 1.05

_METRICS: Final = ("etcd_mvcc_db_total_size_in_bytes", "etcd_server_quota_backend_bytes")


class Usage(NamedTuple):
    """One member's `dbSize` and quota."""

    used: int
    quota: int
    is_etcd: bool = False

    def percent_with(self, added: int) -> float:
        return 100 * (self.used + added) / self.quota

    def quota_for(self, added: int) -> int:
        return (self.used + added) * 100 // COMFORTABLE_PERCENT


def added_by_v3(changes: list[Change[Item]], *, from_history: bool) -> int:
    """0 if all are deletions, which a full store accepts, too. A key in the store's history is counted already."""
    puts = [(present, wanted) for _, present, wanted in changes if wanted is not None]
    added = VERSION_BYTES * len(changes) + sum(len(wanted.value) for _, wanted in puts)
    if not from_history:
        added += sum(KEY_BYTES + _length(wanted.key) for present, wanted in puts if present is None)
    return added if puts else 0


def added_on_etcd(changes: list[Change[Item]]) -> int:
    """etcd stores the key with each version, and counts whole pages. A leaf of its tree has at least two records, so
    two values of 2,100 bytes take two pages."""
    added = 0.0
    for key, _, wanted in changes:
        record = _RECORD_BYTES + _length(key) + (0 if wanted is None else len(wanted.value))
        per_leaf = max(2, _FILLED_BYTES // record)
        added += math.ceil(per_leaf * record / _PAGE_BYTES) * _PAGE_BYTES / per_leaf
    return int(added * _WITH_BRANCHES)


def added_by_v2(changes: Iterable[Change[Entry]]) -> int:
    """At the fullest moment: deletions come first, but a value may shrink last."""
    added = 0
    for key, present, wanted in changes:
        growth = _node_bytes(key, wanted) - _node_bytes(key, present)
        added += growth if wanted is None else max(growth, 0)
    return max(added, 0)


def read_usage(member: Client) -> Usage | None:
    """None if it has no quota, or doesn't tell. The status may need more rights, and lacks the quota in etcd 3.5."""
    metrics = ""
    with suppress(EtcdError):
        metrics = member.run(member.session.ask(Request("GET", "/metrics"))).text()
    is_etcd = "\netcd_" in metrics and "\netcdpy_" not in metrics
    with suppress(EtcdError), v3_client_like(member) as v3:
        status = v3.call("Maintenance.Status")
        if status.get("dbSizeQuota", 0) > 0:
            return Usage(status["dbSize"], status["dbSizeQuota"], is_etcd)
    used, quota = (re.search(rf"^{name} (\d\S*)$", metrics, re.MULTILINE) for name in _METRICS)
    if used and quota and float(quota[1]):
        return Usage(int(float(used[1])), int(float(quota[1])), is_etcd)
    return None


def _node_bytes(key: str, entry: Entry | None) -> int:
    if entry is None:
        return 0
    deadline = 0 if entry.expires is None else DEADLINE_BYTES + _text_bytes(key)
    return NODE_BYTES + _text_bytes(key.rpartition("/")[2]) + _text_bytes(entry.value or "") + deadline


def _text_bytes(text: str) -> int:
    """In v2, each character counts as much as the widest one needs in memory."""
    widest = 0 if text.isascii() else ord(max(text))
    return len(text) * (1 if widest <= 0xFF else 2 if widest <= 0xFFFF else 4)


def _length(text: str) -> int:
    return len(text.encode(errors="surrogateescape"))
