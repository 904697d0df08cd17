"""The leases, with their keys and their remaining time."""

from __future__ import annotations

from collections.abc import Mapping
from heapq import nsmallest
from typing import Any, Final

from etcdpy.v3.store.leases import Lease, Leases
from etcdpy.web.pacing import Pacing
from etcdpy.web.v3.readable import Readable

PAGE_LEASES: Final = 100
SHOWN_KEYS: Final = 50


def lease_name(id: int) -> str:
    """As etcdctl prints it. JavaScript's numbers have too few bits."""
    return f"{id:016x}"


async def page(leases: Leases, readable: Readable, text: str, skip: int, now_ns: int) -> Mapping[str, Any]:
    """The leases with `text` in their id, by id. A user who may not read all keys sees only the leases of its keys."""
    found: list[Lease] = []
    pacing, sees_all = Pacing(), readable.is_everything
    for lease in leases:
        if text in lease_name(lease.id) and (sees_all or any(key in readable for key in lease.keys)):
            found.append(lease)
        if pacing.is_due:
            await pacing.pause()
    rows = []
    for lease in found[skip : skip + PAGE_LEASES]:
        keys = lease.keys if sees_all else [key for key in lease.keys if key in readable]
        rows.append(
            {
                "id": lease_name(lease.id),
                "ttl": lease.ttl,
                "remaining": lease.remaining_seconds(now_ns),
                "count": len(keys),
                "keys": [key.hex() for key in nsmallest(SHOWN_KEYS, keys)],
            }
        )
        if pacing.is_due:
            await pacing.pause()
    return {"leases": rows, "count": len(found), "page_size": PAGE_LEASES}
