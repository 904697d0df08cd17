"""The leases, with their keys and their remaining time."""

from __future__ import annotations

from collections.abc import Generator
from heapq import nsmallest
from operator import attrgetter
from typing import Final

from etcdpy.server.sorting import sorted_in_steps
from etcdpy.server.v3.store.leases import Lease, Leases
from etcdpy.server.web.v3.readable import Readable

PAGE_LEASES: Final = 100
SHOWN_KEYS: Final = 50
KEYS_AT_ONCE: Final = 1000


def lease_name(id: int) -> str:
    """As etcdctl prints it. JavaScript's numbers have too few bits."""
    return f"{id:016x}"


def page(leases: Leases, readable: Readable, text: str, skip: int, now_ns: int) -> Generator[None, None, object]:
    """The leases with `text` in their id, by id. A user who may not read all keys sees only the leases of its keys."""
    found: list[Lease] = []
    for lease in leases.unordered():
        if text in lease_name(lease.id) and (readable.is_everything or (yield from _keys(lease, readable))[0]):
            found.append(lease)
        yield None
    found = yield from sorted_in_steps(found, attrgetter("id"))
    rows = []
    for lease in found[skip : skip + PAGE_LEASES]:
        count, keys = yield from _keys(lease, readable)
        rows.append(
            {
                "id": lease_name(lease.id),
                "ttl": lease.ttl,
                "remaining": lease.remaining_seconds(now_ns),
                "count": count,
                "keys": [key.hex() for key in keys],
            }
        )
    return {"leases": rows, "count": len(found), "page_size": PAGE_LEASES}


def _keys(lease: Lease, readable: Readable) -> Generator[None, None, tuple[int, list[bytes]]]:
    """How many of its keys the user may read, and the first ones."""
    keys, count = list(lease.keys), 0
    first: list[bytes] = []
    for place in range(0, len(keys), KEYS_AT_ONCE):
        some = [key for key in keys[place : place + KEYS_AT_ONCE] if key in readable]
        count, first = count + len(some), nsmallest(SHOWN_KEYS, first + some)
        yield None
    return count, first
