"""The counters of `/v2/stats/store`, with the names and the order of etcd 3.4 (v2store/stats.go).

Each operation counts once, as a success or as a failure. (etcd counts some failures as a success, or twice.) The state
machine counts writes, and the service counts reads.
"""

from __future__ import annotations

from typing import Final

_KINDS: Final = ("gets", "sets", "delete", "update", "create", "compareAndSwap", "compareAndDelete")
_SUCCESS: Final = {kind: f"{kind}Success" for kind in _KINDS}
"""Each member needs one of these names for each write, and finds it faster than it can build it."""


class StoreStats:
    def __init__(self) -> None:
        self.counters = {f"{kind}{outcome}": 0 for kind in _KINDS for outcome in ("Success", "Fail")}
        self.counters["expireCount"] = 0

    def succeeded(self, kind: str) -> None:
        self.counters[_SUCCESS[kind]] += 1

    def failed(self, kind: str) -> None:
        self.counters[kind + "Fail"] += 1

    def replicated(self) -> dict[str, int]:
        """The counters for writes, which are the same on all members."""
        return {name: count for name, count in self.counters.items() if not name.startswith("gets")}
