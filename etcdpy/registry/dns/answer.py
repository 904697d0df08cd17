"""The records of an answer, joined in advance or in random order."""

from __future__ import annotations

import random
import struct
from collections.abc import Iterable, Mapping, Sequence
from itertools import accumulate

Part = tuple[bytes, bytes, bool]
"""The numbers of questions and records, as the header has them; the records; whether some are missing."""


class Answer:
    """Everything after the question. Each record has its owner.

    `chain` has the aliases that lead to the records, and `beyond` is the name of their last target, if it is outside
    the domain. A resolver must ask for the rest of such a chain. `hosts` has additional records, too, but each belongs
    to one record of the answer, which is never sent without them.

    With an `owner`, the addresses of `beyond` become those of this name, for at most `ttl` seconds."""

    __slots__ = (
        "_additional",
        "_hosts",
        "_records",
        "authority",
        "beyond",
        "body",
        "chain",
        "exists",
        "head",
        "owner",
        "size",
        "ttl",
    )

    def __init__(
        self,
        records: Iterable[bytes] = (),
        *,
        chain: Sequence[bytes] = (),
        authority: Sequence[bytes] = (),
        additional: Sequence[bytes] = (),
        hosts: Mapping[bytes, Sequence[bytes]] | None = None,
        beyond: bytes = b"",
        owner: bytes = b"",
        ttl: int = 0,
        exists: bool = True,
    ) -> None:
        self._records = list(records)
        self.chain = chain
        self.authority = authority
        self._hosts = hosts or {}
        self._additional = additional
        additional = [*self._addresses(self._records), *additional]
        self.beyond = beyond
        self.owner = owner
        self.ttl = ttl
        self.exists = exists
        """Without records, it makes the difference between NODATA and NXDOMAIN."""
        self.head = struct.pack(">HHHH", 1, len(chain) + len(self._records), len(authority), len(additional))
        self.body = b"" if len(self._records) > 1 else b"".join([*chain, *self._records, *authority, *additional])
        """Empty if the records need a random order each time."""
        self.size = sum(map(len, [*chain, *self._records, *authority, *additional]))

    def shuffled(self) -> bytes:
        random.shuffle(self._records)
        additional = [*self._addresses(self._records), *self._additional] if self._hosts else self._additional
        return b"".join([*self.chain, *self._records, *self.authority, *additional])

    def part(self, room: int) -> Part:
        """The part of the answer that fits into `room` bytes. The choice is random, so a client that can't use TCP gets
        other records each time. A missing record of `additional` is no loss: the client can ask for it."""
        smallest = min(map(len, self._records), default=1)
        sample = random.sample(self._records, min(len(self._records), room // smallest + 1))
        records, room = self._fitting([*self.chain, *sample], room)
        is_cut = len(records) < len(self.chain) + len(self._records)
        authority, room = self._fitting(self.authority, room)
        additional = [*self._addresses(records), *self._fitting(self._additional, room)[0]]
        head = struct.pack(">HHHH", 1, len(records), len(authority), len(additional))
        return head, b"".join([*records, *authority, *additional]), is_cut

    def _addresses(self, records: Iterable[bytes]) -> list[bytes]:
        return [address for one in records for address in self._hosts.get(one, ())] if self._hosts else []

    def _fitting(self, records: Sequence[bytes], room: int) -> tuple[Sequence[bytes], int]:
        """The first records that fit, and the room that they leave."""
        sizes = [0, *accumulate(len(one) + sum(map(len, self._hosts.get(one, ()))) for one in records)]
        count = sum(size <= room for size in sizes) - 1
        return records[:count], room - sizes[count]
