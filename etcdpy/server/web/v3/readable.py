"""The keys that a v3 user may read, as sorted ranges. A listing visits only these, so its cost doesn't depend on the
keys of other users."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from etcdpy.server.v3.auth.model import AuthState
from etcdpy.server.v3.commands import OPEN_END, PermissionKind
from etcdpy.server.v3.store.record import Record
from etcdpy.server.v3.store.sorted_records import SortedRecords


class Span(NamedTuple):
    """The keys from `begin` to before `end`. None is no end."""

    begin: bytes = b""
    end: bytes | None = None

    @classmethod
    def of_prefix(cls, prefix: bytes) -> Span:
        stem = prefix.rstrip(b"\xff")
        return cls(prefix, stem[:-1] + bytes([stem[-1] + 1]) if stem else None)

    def within(self, other: Span) -> Span:
        ends = [end for end in (self.end, other.end) if end is not None]
        return Span(max(self.begin, other.begin), min(ends, default=None))

    @property
    def is_empty(self) -> bool:
        return self.end is not None and self.end <= max(self.begin, b"\0")  # no key is empty


class Readable:
    def __init__(self, spans: Iterable[Span]) -> None:
        self._spans: list[Span] = []
        for span in sorted(spans, key=lambda span: span.begin):
            last = self._spans[-1] if self._spans else None
            if last is None or (last.end is not None and last.end < span.begin):
                self._spans.append(span)
            elif last.end is not None and (span.end is None or span.end > last.end):
                self._spans[-1] = Span(last.begin, span.end)
        self._begins = [span.begin for span in self._spans]

    @classmethod
    def of_user(cls, auth: AuthState, name: str) -> Readable:
        if not auth.enabled or auth.is_administrator(name):
            return cls([Span()])
        user = auth.users.get(name)
        granted = (one for role in (user.roles if user else ()) for one in auth.roles.get(role, ()))
        return cls(
            Span(one.key, None if one.end == OPEN_END else one.end or one.key + b"\0")
            for one in granted
            if one.kind in (PermissionKind.READ, PermissionKind.READWRITE)
        )

    @property
    def is_everything(self) -> bool:
        return any(span.begin <= b"\0" and span.end is None for span in self._spans)

    def __contains__(self, key: bytes) -> bool:
        place = bisect_right(self._begins, key) - 1
        return place >= 0 and ((end := self._spans[place].end) is None or key < end)

    def records(self, records: SortedRecords, span: Span) -> Iterator[Record]:
        """In the order of their keys. Nothing may change meanwhile."""
        for begin, end in self._parts(span):
            yield from records.between(begin, end or OPEN_END)

    def count(self, records: SortedRecords, span: Span) -> int:
        return sum(records.count(begin, end or OPEN_END) for begin, end in self._parts(span))

    def _parts(self, span: Span) -> Iterator[Span]:
        for own in self._spans[max(bisect_right(self._begins, span.begin) - 1, 0) :]:
            if span.end is not None and own.begin >= span.end:
                return
            if not (part := own.within(span)).is_empty:
                yield part
