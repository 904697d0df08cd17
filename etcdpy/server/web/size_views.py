"""The routes for what fills the stores."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from etcdpy.server.quota import Quota
from etcdpy.server.v2.store import store as v2
from etcdpy.server.v3.store import store as v3
from etcdpy.server.web import sizes
from etcdpy.server.web.access import Viewer
from etcdpy.server.web.parameters import key_in, number_in

ROW_BYTES: Final = 600
"""The memory for a row of the response."""


class SizeViews:
    def __init__(self, v2_store: v2.Store, v3_store: v3.Store, quota: Quota) -> None:
        self._v2 = v2_store
        self._v3 = v3_store
        self._quota = quota

    @property
    def fullest_api(self) -> str:
        return "v2" if self._v2.bytes > self._v3.bytes else "v3"

    async def of_v3(self, viewer: Viewer, query: Mapping[str, str]) -> object:
        """`?prefix=KEY&depth=2&limit=100`"""
        steps = sizes.of_v3(self._v3, key_in(query, "prefix"), number_in(query, "depth", 1), _limit(query))
        return self._with_totals(await viewer.in_steps(steps, _limit(query) * ROW_BYTES))

    async def of_v2(self, viewer: Viewer, query: Mapping[str, str]) -> object:
        """`?prefix=KEY&limit=100`. The scan keeps a pointer to each name of a directory."""
        steps = sizes.of_v2(self._v2, key_in(query, "prefix"), _limit(query))
        memory = _limit(query) * ROW_BYTES + 8 * self._v2.bytes // v2.NODE_BYTES
        return self._with_totals(await viewer.in_steps(steps, memory))

    def _with_totals(self, rows: object) -> object:
        """The `parts` add up to `dbSize`."""
        keys = self._v3.keys
        parts = {
            "v3": keys.living_bytes,
            "history": keys.bytes - keys.living_bytes,
            "leases": self._v3.bytes - keys.bytes,
            "v2": self._v2.bytes,
        }
        revisions = {"revision": keys.revision, "compacted": keys.compacted}
        return {"rows": rows, "parts": parts, "quota": self._quota.limit_bytes, **revisions}


def _limit(query: Mapping[str, str]) -> int:
    return min(number_in(query, "limit") or sizes.MAX_ROWS, sizes.MAX_ROWS)
