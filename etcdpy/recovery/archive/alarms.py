"""Finds the alarms CORRUPT in log entries, without a replay."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final

import msgpack

from cluster.codec import Kind, unpack_payload
from cluster.storage.failures import DataCorrupt
from etcdpy.recovery.archive.segments import Point, Row
from etcdpy.recovery.archive.timeline import Segment
from etcdpy.server.v3.commands import Alarm, AlarmKind, Op
from raft.messages import EntryType

_PACKED_END: Final[bytes] = msgpack.packb([AlarmKind.CORRUPT, Op.ALARM])[1:]
_MAY_HAVE_ALARM: Final = re.compile(rb"\x94[\xc2\xc3].{1,9}" + re.escape(_PACKED_END), re.DOTALL)
"""The four fields of an `Alarm` in msgpack. A search for them is much faster than unpacking each entry."""


def alarms_in_rows(point: Point, rows: list[Row]) -> Iterator[tuple[int, Alarm]]:
    """The commands that raise or disarm it, with their Raft index. The rows lead to `point`."""
    for index, (_, _, kind, data) in enumerate(rows, point.cursor.raft_index - len(rows) + 1):
        if kind != EntryType.NORMAL or not _MAY_HAVE_ALARM.search(data):
            continue
        payload_kind, _, body = unpack_payload(data)
        for command in body if payload_kind == Kind.COMMANDS else ():
            inner = command
            while inner[-1] in (Op.ADMITTED, Op.ON_BEHALF):
                inner = inner[-2]
            if inner[-1] == Op.ALARM and (alarm := Alarm(*inner)).kind == AlarmKind.CORRUPT:
                yield index, alarm


class KnownAlarms:
    """Reads each file only once, because `follow` asks about the same log each minute. If it `skips_damage`, a damaged
    file counts up to its damage, which a restore reports."""

    def __init__(self, *, skips_damage: bool = True) -> None:
        self._found: dict[Segment, list[tuple[int, Alarm]]] = {}
        self._skipped = [DataCorrupt] if skips_damage else []

    def in_log(self, segments: Iterable[Segment], after: int) -> Iterator[tuple[int, Alarm]]:
        """Those after a Raft index. Raises OSError, and DataCorrupt because the damage may hide an alarm."""
        for segment in (one for one in segments if one.last.cursor.raft_index > after):
            if segment not in self._found:
                found: list[tuple[int, Alarm]] = []
                with suppress(FileNotFoundError, *self._skipped):  # `follow` may just have deleted it
                    for record in segment.records():
                        if _MAY_HAVE_ALARM.search(record.packed_rows):
                            found += alarms_in_rows(record.point, record.rows())
                self._found[segment] = found
            yield from (one for one in self._found[segment] if one[0] > after)

    def keep_only(self, segments: Iterable[Segment]) -> None:
        self._found = {one: self._found[one] for one in segments if one in self._found}
