"""Gives all founders of a cluster the same first state.

Each founder writes the state that it begins with as its snapshot at index 1, and raft takes these snapshots for equal.
A program's founders may differ, though, for example if one has an old database file. Their dumps can't be compared,
because equal states may have different ones: gzip adds the time. So before the first command, one member sends its dump
through the log, and all members load it.

The dump travels in parts, one entry each. A part counts only if it has the number `step`, so of two members that send
at once, one wins. If a sender fails halfway, another one begins again. The last part or the first command settles the
state, and later parts are ignored. Until then, the state machine hears of no term and no change of the members, because
the dump would overwrite their effects.

A part is the text of a `Kind.VERSION` entry, `0.1.0+state-BASE64`. Release 0.5 would stop at a new kind of entry, but
this one tells it only to keep its version. It also ignores what `pack` adds to the header of a snapshot.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import msgpack

from cluster.members.cluster_version import FIRST

PART_BYTES: Final = 1 << 20
PREFIX: Final = f"{FIRST}+state-"


def parts_of(pieces: Iterable[bytes] | None, step: int) -> Iterator[str]:
    """The entries for a dump, beginning at this step. Without one, they tell the members to keep their states."""
    packed = msgpack.packb(None if pieces is None else list(pieces))
    for number, start in enumerate(range(0, len(packed), PART_BYTES)):
        end = start + PART_BYTES
        yield PREFIX + b64encode(msgpack.packb([step + number, start, end >= len(packed), packed[start:end]])).decode()


class FirstState:
    """Replicated state: it changes only when entries are applied, and snapshots contain it."""

    def __init__(self, load: Callable[[Iterable[bytes]], None] | None) -> None:
        """Without `load`, the founders are known to be equal, as the server's are."""
        self.is_open = load is not None
        self.step = 0
        self.deferred: list[Any] = []  # the applier's events for the state machine, as msgpack values
        self._load = load
        self._received = bytearray()

    def settle(self) -> None:
        self.is_open, self._received = False, bytearray()

    def apply(self, text: str) -> bool:
        """Takes the text of a version entry. Returns whether it is a part that counts."""
        if not (self.is_open and self._load and text.startswith(PREFIX)):
            return False
        step, start, is_last, data = msgpack.unpackb(b64decode(text.removeprefix(PREFIX)))
        if step != self.step:
            return False
        self.step += 1
        self._received[start:] = data
        if is_last:
            pieces = msgpack.unpackb(self._received)
            self.settle()
            if pieces is not None:
                self._load(iter(pieces))
        return True

    def pack(self) -> list[Any]:
        """For the header of a snapshot. It is empty once the state is settled."""
        return [self.step, bytes(self._received), self.deferred] if self.is_open else []

    def restore(self, snapshot_index: int, packed: list[Any]) -> None:
        """Without `load`, the rest of the header is not ours: the server's archive keeps its own fields there."""
        self.is_open = self._load is not None and (snapshot_index <= 1 or bool(packed))
        self.step, received, deferred = packed if self.is_open and packed else (0, b"", ())
        self._received, self.deferred = bytearray(received), list(deferred)
