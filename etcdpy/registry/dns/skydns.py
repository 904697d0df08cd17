"""The fields of a SkyDNS record whose effect depends on the other records of an answer: `group` and `weight`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final, TypeVar

Entry = TypeVar("Entry", bound=Mapping[int, Sequence[bytes]])

PRIORITY: Final = slice(10, 12)
WEIGHT: Final = slice(12, 14)
"""The places of these numbers in an SRV record."""


class SkyRecords(dict[int, list[bytes]]):
    """The records of an entry in SkyDNS's format. `depth` is the number of parts of its key."""

    __slots__ = ("depth", "group")

    def __init__(self, group: str, depth: int) -> None:
        self.group = group
        self.depth = depth


def in_group(entries: list[Entry]) -> list[Entry]:
    """If the records with the shortest keys agree on a group, the records of other groups are left out. A record
    without a group is always included."""
    records = [one for one in entries if isinstance(one, SkyRecords)]
    depth = min((one.depth for one in records), default=0)
    groups = {one.group for one in records if one.depth == depth and one.group}
    if len(groups) != 1:
        return entries
    return [one for one in entries if not isinstance(one, SkyRecords) or not one.group or one.group in groups]


def with_percentages(records: list[bytes]) -> list[bytes]:
    """Replaces the weight of each SRV record by its share among those of its priority. SkyDNS rounds small shares down
    to 0, for which HAProxy sends no requests. Here, the smallest one is 1."""
    totals = Counter[bytes]()
    for one in records:
        totals[one[PRIORITY]] += int.from_bytes(one[WEIGHT])
    shares = (max(100 * int.from_bytes(one[WEIGHT]) // totals[one[PRIORITY]], 1) for one in records)
    return [
        one[: WEIGHT.start] + share.to_bytes(2) + one[WEIGHT.stop :] for one, share in zip(records, shares, strict=True)
    ]
